/* match - looks for text in SQL, in any letter case. A tab or a line break counts as a space, as `dust history` prints
 * it. A semicolon also matches the end of a statement that was run without one. */
#ifndef DUST_TOOLS_ARCHIVE_MATCH_H
#define DUST_TOOLS_ARCHIVE_MATCH_H

#include <locale.h>

#include "tools/dust/archive/util/buffer.h"

struct match {
    locale_t utf8; /* 0: the system has none, and only ASCII letters are folded */
    struct buffer wanted, sql;
};

/* It is to be freed in any case. */
int match_init(struct match *m, const char *text, struct err *e);
void match_free(struct match *m);

/* `len` is at most ENTRY_PART_MAX; the rest of a longer text is ignored. */
bool match_contains(struct match *m, const char *sql, size_t len);

#endif
