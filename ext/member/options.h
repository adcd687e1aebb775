/* options - the settings with which a member is started, joined or reopened, and where they come from.
 *
 * They come from the parameters of the database's URI or, for programs that cannot be changed, from the environment:
 *
 *   DUST_DB        the paths that the other variables apply to, as glob patterns separated by ':'
 *   DUST_BIND      as the parameter `bind`
 *   DUST_JOIN      as the parameter `join`
 *   DUST_KEYFILE   as the parameter `keyfile`
 *
 * Below, `name` is a database file name that came from the copy of SQLite `lib`, which stores the URI parameters after
 * the name. */
#ifndef DUST_EXT_OPTIONS_H
#define DUST_EXT_OPTIONS_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/db/database.h"
#include "vfs/file/lib.h"

/* The strings are borrowed, and NULL if not given. */
struct start_options {
    const char *bind;      /* the address to listen on */
    const char *join;      /* addresses of existing members, separated by commas */
    const char *advertise; /* the address at which the other members reach this one */
    const char *keyfile;
    const char *patterns; /* DUST_DB, if the join comes from there and it can match files of different names */
    struct database_options db;
    uint32_t election_ms;
    uint32_t bootstrap_expect; /* how many new members form the cluster; 0: not given */
    bool refetch; /* if app.db is lost or replaced, fetch it from another member */
    bool standby;
    /* Join as a voter, but do not get promoted while this process is the host. For a process that exits soon. */
    bool vote_later;
};

/* Sets every option to its default. */
void start_options_init(struct start_options *o);

/* Reads the URI parameters into *o; its strings then point into `name`.
 *
 * An unknown parameter or a bad value gives DUST_MISUSE only if the URI is clearly meant for dust: it has `bind`,
 * `join` or `vfs=dust`. That way a typing mistake is reported, and other programs can still have parameters of their
 * own. `join` without `bind` gives DUST_MISUSE too. */
int options_read_uri(struct sqlite_lib *lib, const char *name, struct start_options *o, struct err *e);

/* Sets *level to the `consistency` parameter of the URI (an enum consistency), or to -1 if there is none. An unknown
 * value always gives DUST_MISUSE, because the connection would otherwise read at a level that it did not ask for. */
int options_read_consistency(struct sqlite_lib *lib, const char *name, int *level, struct err *e);

/* Returns DUST_MISUSE if the URI asks for something that a member's database does not support: `cache=shared`,
 * `immutable`, `nolock` or an unknown `consistency`. */
int options_check_uri(struct sqlite_lib *lib, const char *name, struct err *e);

/* If DUST_BIND is set and `path` matches DUST_DB, sets `bind`, `join` and `keyfile` from the environment. Otherwise
 * leaves *o unchanged, and logs a warning if the variables look like a mistake. Returns DUST_MISUSE if `path` matches
 * and DUST_JOIN is set without DUST_BIND. */
int options_read_environment(struct sqlite_lib *lib, const char *path, struct start_options *o, struct err *e);

#endif
