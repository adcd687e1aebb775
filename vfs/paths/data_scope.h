/* data_scope - the paths at which `dust run --data` makes a database of whatever SQLite opens: all below its directory, except
 * what --files-exclude leaves out and what is dust's own.
 *
 * `dust run` puts the scope into the environment. Each process reads it when it starts or loads this code, because servers such as
 * PHP-FPM empty their environment later. The functions that ask take no lock and allocate nothing. Any thread. */
#ifndef DUST_VFS_UTIL_DATA_SCOPE_H
#define DUST_VFS_UTIL_DATA_SCOPE_H

#include <stdbool.h>

#define DATA_SCOPE_VARIABLE "LIBDUST_RUN_DATA"

struct data_scope {
    const char *directory; /* absolute, without symbolic links */
    const char *member;    /* the path of the member's first database */
    const char *key;       /* of the directory, and its exclusions, as in tools/dust/run/files/settings.h */
    const char *exclusions;
};

/* Sets the scope for this process and its children, or removes it if `scope` is NULL. The process must have one thread. Returns
 * false without memory. */
bool data_scope_set(const struct data_scope *scope);

bool data_scope_is_set(void);

/* Both return NULL without a scope. */
const char *data_scope_directory(void);
const char *data_scope_member(void);

/* `path` is absolute, and its directories have no symbolic links. The file need not exist. */
bool data_scope_has(const char *path);

#endif
