#include "tools/dust/doctor/findings/finding_list.h"

#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>

#define CHECK_NAME(constant, name) name,

static void finding_free(struct finding *f)
{
    sqlite3_free(f->problem);
    sqlite3_free(f->advice);
    sqlite3_free(f->command);
}

/* Inserts a finding into the list, which is sorted with the most severe first. */
/* Overwrites the password in each URL of a text, as in that of --health. */
static void hide_passwords(char *text)
{
    for (char *at = text; (at = strstr(at, "://")) != NULL;) {
        size_t n = strcspn(at += strlen("://"), "/ \n");
        char *colon = memchr(at, ':', n), *end = memrchr(at, '@', n);

        if (colon != NULL && end != NULL && colon < end) {
            memset(colon + 1, 'x', (size_t)(end - colon - 1));
        }
    }
}

void findings_add(struct findings *all, struct finding f)
{
    bool is_whole = f.problem != NULL && f.advice != NULL && f.command != NULL;
    struct finding *list = is_whole ? realloc(all->list, (all->n + 1) * sizeof *list) : NULL;
    size_t at = all->n;

    /* A text that is NULL also means that memory has run out. */
    if (list == NULL) {
        finding_free(&f);
        all->is_incomplete = true;
        return;
    }
    hide_passwords(f.problem);
    hide_passwords(f.advice);
    hide_passwords(f.command);
    for (; at > 0 && list[at - 1].level < f.level; at--) {
        list[at] = list[at - 1];
    }
    list[at] = f;
    all->list = list;
    all->n++;
}

void findings_free(struct findings *all)
{
    for (size_t i = 0; i < all->n; i++) {
        finding_free(&all->list[i]);
    }
    free(all->list);
    *all = (struct findings){.n = 0};
}

const char *finding_level_name(enum finding_level level)
{
    return level == FINDING_CRITICAL ? "critical" : level == FINDING_WARNING ? "warning" : "advice";
}

const char *finding_check_name(enum finding_check check)
{
    static const char *const names[] = {CHECK_LIST(CHECK_NAME)};

    return names[check];
}
