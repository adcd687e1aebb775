/* sql_blank - the white space and comments before a statement, as SQLite skips them. */
#ifndef DUST_TOOLS_COMMON_SQL_BLANK_H
#define DUST_TOOLS_COMMON_SQL_BLANK_H

#include "vfs/util/sql_scan.h"

/* Their size at the start of the text. An open comment ends with the text. */
static inline size_t sql_blank_size(const char *sql)
{
    const char *p = sql_skip_space(sql);

    while (*p == '\v') {
        p = sql_skip_space(p + 1);
    }
    return (size_t)(p - sql);
}

#endif
