/* name_lock - a lock on a database's name, which needs neither the file nor its data directory. Any thread.
 *
 * It is one byte of the file's directory, chosen by the name and the purpose. It belongs to a descriptor, so it also keeps
 * out other threads, and ends with its process. A directory takes only shared locks, so each taker locks first and then
 * looks for another's lock: of two that come at once, both may fail. Where the directory cannot be read or locked, every
 * taker succeeds. */
#ifndef DUST_EXT_MEMBER_NAME_LOCK_H
#define DUST_EXT_MEMBER_NAME_LOCK_H

#include <stdbool.h>

enum name_purpose { NAME_RESTORED, NAME_PREPARED };

/* False: another has it. Otherwise *fd is for name_lock_release. */
bool name_lock_try(const char *path, enum name_purpose purpose, int *fd);
void name_lock_release(int fd);

bool name_lock_is_held(const char *path, enum name_purpose purpose);

#endif
