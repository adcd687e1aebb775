#include "vfs/file/sqltext.h"

#include <stdlib.h>
#include <string.h>

void sqltext_add(struct sqltext *t, const char *sql)
{
    static const char cut[] = " /* cut */";
    const size_t room = SQL_TEXT_MAX - sizeof cut; /* for statements; behind them there is room for a newline and `cut` */
    size_t n = strlen(sql), from = t->len + (t->len != 0);

    if (t->cut || (t->text == NULL && (t->text = malloc(SQL_TEXT_MAX)) == NULL)) {
        return;
    }
    if (n > room || from > room - n) {
        n = from < room ? room - from : 0;
        while (n > 0 && ((unsigned char)sql[n] & 0xc0) == 0x80) {
            n--; /* not within a UTF-8 character */
        }
        t->cut = true;
    }
    if (t->len != 0) {
        t->text[t->len++] = '\n';
    }
    memcpy(t->text + t->len, sql, n);
    t->len += (uint32_t)n;
    if (t->cut) {
        memcpy(t->text + t->len, cut, sizeof cut - 1);
        t->len += sizeof cut - 1;
    }
}

struct sqltext_place sqltext_end(const struct sqltext *t)
{
    return (struct sqltext_place){.generation = t->generation, .len = t->len, .cut = t->cut};
}

void sqltext_go_back(struct sqltext *t, struct sqltext_place place)
{
    if (place.generation != t->generation) {
        t->len = 0;
        t->cut = false;
    } else if (place.len <= t->len) {
        t->len = place.len;
        t->cut = place.cut;
    }
}

void sqltext_forget(struct sqltext *t)
{
    t->generation++;
    t->len = 0;
    t->cut = false;
}

void sqltext_deinit(struct sqltext *t)
{
    free(t->text);
    *t = (struct sqltext){.text = NULL};
}
