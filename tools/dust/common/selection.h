/* selection - the values of a flag that may be repeated. It borrows them. Pure functions. */
#ifndef DUST_TOOLS_COMMON_SELECTION_H
#define DUST_TOOLS_COMMON_SELECTION_H

#include <stdbool.h>
#include <string.h>

#define SELECTION_MAX 64

struct selection {
    const char *items[SELECTION_MAX];
    unsigned n;
};

static inline bool selection_has(const struct selection *s, const char *item)
{
    for (unsigned i = 0; i < s->n; i++) {
        if (strcmp(s->items[i], item) == 0) {
            return true;
        }
    }
    return false;
}

/* For those who take NULL to mean everything. */
static inline const struct selection *selection_or_null(const struct selection *s)
{
    return s->n != 0 ? s : NULL;
}

#endif
