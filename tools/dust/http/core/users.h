/* users - rqlite's users file, and logins against it, with a password (Basic) or a token (Bearer).
 *
 * Any thread. A reload replaces the whole list under a mutex, so a request sees either the old users or the new ones. */
#ifndef DUST_TOOLS_HTTP_USERS_H
#define DUST_TOOLS_HTTP_USERS_H

#include "tools/dust/http/core/module.h"

enum permission {
    MAY_EXECUTE = 1 << 0,
    MAY_QUERY = 1 << 1,
    MAY_STATUS = 1 << 2,
    MAY_READY = 1 << 3,
    MAY_BACKUP = 1 << 4,
    MAY_LOAD = 1 << 5,
    MAY_SNAPSHOT = 1 << 6,
    MAY_REMOVE = 1 << 7,
    MAY_LEADER_OPS = 1 << 8,
    MAY_UI = 1 << 9,
    MAY_ALL = (1 << 10) - 1,
    LOGGED_IN = 1 << 10 /* the name and the password, or the token, are right */
};

struct login {
    unsigned permissions;
    uint64_t user; /* a hash of the name, and so the same on all members; 0 without a login */
};

/* Returns NULL, with the cause and the remedy in `error`, if the file is not a valid users file. */
struct users *users_load(const char *path, char error[HTTP_ERROR_MAX]);
void users_free(struct users *users);

/* If the file is not valid, the users stay as they are, and it returns false with `error` as above. */
bool users_reload(struct users *users, const char *path, char error[HTTP_ERROR_MAX]);

/* Does the file give the user "*" a password, which protects nothing? For the thread that reloads. */
bool users_ignores_password(const struct users *users);

/* Checks an Authorization header, which may be NULL. The time taken tells nothing of names or secrets. */
struct login users_log_in(struct users *users, const char *authorization);

#endif
