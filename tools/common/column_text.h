/* column_text - the text in a column of a statement's row, with "" for NULL. */
#ifndef DUST_TOOLS_COMMON_COLUMN_TEXT_H
#define DUST_TOOLS_COMMON_COLUMN_TEXT_H

#include <sqlite3.h>
#include <stddef.h>

static inline const char *column_text(sqlite3_stmt *row, int column)
{
    const char *text = (const char *)sqlite3_column_text(row, column);

    return text != NULL ? text : "";
}

#endif
