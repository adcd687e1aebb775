/* open_sign - tells `dust run --data` that the last open of a database's file was dust's own (tools/dust/run/outsiders.h).
 *
 * Call it once after each open of a file that may be a member's. The sign is a new time on a file that exists only while somebody
 * watches. Any thread, in any process; it keeps errno. */
#ifndef DUST_VFS_UTIL_OPEN_SIGN_H
#define DUST_VFS_UTIL_OPEN_SIGN_H

#define DATA_OPENS "opens"

void open_sign_give(const char *database);

#endif
