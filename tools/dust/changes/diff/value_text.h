/* value_text - writes values as SQL, exactly or for a person to read. */
#ifndef DUST_TOOLS_CHANGES_DIFF_VALUE_TEXT_H
#define DUST_TOOLS_CHANGES_DIFF_VALUE_TEXT_H

#include "tools/dust/changes/rows/change.h"

/* An expression without control characters that gives exactly this value, in a database of that encoding. The bytes of
 * the value are in memory, in UTF-8. `parser` is as in tools/dust/common/literal.h. */
void append_exact(sqlite3_str *out, const struct sql_value *v, int encoding, sqlite3_stmt *parser);

/* These cut long values short, and leave control characters to print_line. */
int append_brief(sqlite3_str *out, const struct sql_value *v, struct err *e);
int append_brief_key(sqlite3_str *out, const struct row *row, struct err *e);

#endif
