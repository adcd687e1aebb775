/* user_key - the local key (key.h) of a member that was given none.
 *
 * Each user has one, in the file user-key-UID of dust's configuration directory, which is created on first use. So the members that
 * one user starts on one machine know each other. A member needs the file only for its first start, and then keeps a copy.
 *
 * Invariants
 *   - Only a regular file that belongs to this user, and to which nobody else has access, is believed.
 *   - Nothing is created in another user's home, which `sudo` can leave in HOME.
 *   - The owner of a database can read its member's copy. So another user's database gets a key that is derived from this user's
 *     and from the owner's id, and that opens none of this user's own clusters.
 *
 * Failure cases
 *   - There is no home: the file is in /tmp. Another user who takes that name first can only make the key a random one.
 *   - The home is read-only or full: the member gets a random key, which no other member has.
 *   - The file is damaged, or not private: the same, with a warning.
 *   - It cannot be read for now, as when descriptors run out: the start fails.
 *   - Two processes create the file at once: a lock lets one of them fill it.
 *   - A crash leaves the file empty: the next use fills it.
 *
 * The functions block. Any thread. */
#ifndef DUST_RAFT_USER_KEY_H
#define DUST_RAFT_USER_KEY_H

#include <limits.h>
#include <stdbool.h>
#include <sys/types.h>

#include "raft/identity/key.h"
#include "vfs/util/report.h"

#define CONFIG_DIRECTORY_VARIABLE "DUST_CONFIG_DIR"
#define SYSTEM_CONFIG_DIRECTORY "/etc/dust"

/* Where this user's new files go: $DUST_CONFIG_DIR, or else /etc/dust for root, and ~/.config/dust for others. */
const char *config_directory(char out[PATH_MAX]);

/* The file need not exist. False: its path is too long. */
bool user_key_path(char out[PATH_MAX]);

/* Does the database belong to another user than this process's? */
bool user_key_is_for_other_owner(const char *db_path, uid_t *owner);

/* Gives the key for a new member at `db_path`. `warnings` may be NULL. DUST_OK; DUST_IO, DUST_NOMEM. */
int user_key_for(const char *db_path, struct report *warnings, struct keys *out, struct err *e);

#endif
