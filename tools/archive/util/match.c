#include "tools/archive/util/match.h"

#include <limits.h>
#include <string.h>
#include <wchar.h>
#include <wctype.h>

#include "vfs/format/entry.h"

#define FOLDED_SIZE(len) (2 * (len) + MB_LEN_MAX) /* a letter of two bytes can become one of three */

/* Folds the character at the start of `text`, which is not ASCII. Returns its length, or 0 if it is not UTF-8. */
static size_t fold_wide(locale_t utf8, const char *text, size_t len, struct buffer *out)
{
    locale_t before = uselocale(utf8);
    mbstate_t reading = {0}, writing = {0};
    size_t n, written = (size_t)-1;
    wchar_t c;

    n = mbrtowc(&c, text, len, &reading);
    if (n <= len) {
        written = wcrtomb((char *)out->data + out->len, (wchar_t)towlower(towupper((wint_t)c)), &writing);
    }
    uselocale(before);
    if (written == (size_t)-1) {
        return 0;
    }
    out->len += written;
    return n;
}

/* `out` has room for FOLDED_SIZE(len) bytes. */
static void fold(locale_t utf8, const char *text, size_t len, struct buffer *out)
{
    out->len = 0;
    for (size_t i = 0; i < len;) {
        unsigned char c = (unsigned char)text[i];
        size_t n = c >= 0x80 && utf8 != 0 ? fold_wide(utf8, text + i, len - i, out) : 0;

        if (n == 0) {
            out->data[out->len++] = c >= 'A' && c <= 'Z' ? c | 0x20 : c == '\t' || c == '\n' || c == '\r' ? ' ' : c;
        }
        i += n != 0 ? n : 1;
    }
}

int match_init(struct match *m, const char *text, struct err *e)
{
    *m = (struct match){.utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", 0)};
    if (!buffer_reserve(&m->wanted, FOLDED_SIZE(strlen(text))) ||
        !buffer_reserve(&m->sql, FOLDED_SIZE(ENTRY_PART_MAX))) {
        return out_of_memory(e);
    }
    fold(m->utf8, text, strlen(text), &m->wanted);
    return DUST_OK;
}

void match_free(struct match *m)
{
    if (m->utf8 != 0) {
        freelocale(m->utf8);
    }
    buffer_free(&m->wanted);
    buffer_free(&m->sql);
}

bool match_contains(struct match *m, const char *sql, size_t len)
{
    fold(m->utf8, sql, len < ENTRY_PART_MAX ? len : ENTRY_PART_MAX, &m->sql);
    return memmem(m->sql.data, m->sql.len, m->wanted.data, m->wanted.len) != NULL;
}
