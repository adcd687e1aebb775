/* stored_rights - how the store and the manifest hold a file's rights (vfs/util/file_rights.h).
 *
 * The columns `uid` and `gid` have numbers. So has `mode`, unless the file has an access control list. It is a text then:
 *
 *     33152 U6 u4:61004 G0 m4 O0 / U7 G5 O0
 *
 * The number is the mode that gives nobody more than the list does. Each word is an entry: U for the owner, u for a named user, G for the
 * group, g for a named group, m for the mask or O for the others; then the rights; and for a named one the id. A default list follows the slash.
 *
 * SQLite reads such a text as its leading number. So releases before 0.9.0 see the narrow mode, and drop the lists when they replace the row.
 * They store a list's mask as the group's rights, so a number from them does not prove that the file had no list. */
#ifndef DUST_TOOLS_FILE_REPLICATION_STORED_RIGHTS_H
#define DUST_TOOLS_FILE_REPLICATION_STORED_RIGHTS_H

#include "tools/dust/run/files/context.h"
#include "vfs/util/file_rights.h"

/* Sets the entry's mode, owner and group, and its text if the rights need one or `wants_text`. Without memory, the narrow mode remains. */
void stored_rights_encode(const struct file_rights *rights, bool wants_text, struct file_entry *e);

/* A malformed text admits only the owner. */
void stored_rights_decode(const struct file_entry *e, struct file_rights *out);

/* Sets the entry's mode, owner and group from the first three columns of a row. */
void stored_rights_from_row(sqlite3_stmt *row, struct file_entry *e);

bool stored_rights_are_equal(const struct file_entry *a, const struct file_entry *b);

#endif
