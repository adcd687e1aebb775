/* What open.c and add_on_open.c share. */
#ifndef DUST_EXT_MEMBER_OPEN_IMPL_H
#define DUST_EXT_MEMBER_OPEN_IMPL_H

#include "ext/member/classify.h"
#include "ext/member/environment.h"
#include "ext/member/open.h"
#include "raft/identity/database_name.h"
#include "raft/identity/owning_member.h"
#include "vfs/paths/place.h"
#include "vfs/util/path.h"

/* One call of open_member. */
struct opening {
    struct sqlite_lib *lib;
    const char *uri;  /* the file name that SQLite has given, with its parameters */
    const char *name; /* the same; or the first database of the member that it belongs to */
    int flags;
    const struct plain_connection *plain;
    uint64_t begun_ms;
    bool is_probe; /* `name` is joined with only to learn that of the cluster's first database */

    /* Of the present attempt. */
    enum path_state state;
    enum path_state own_state;   /* before it was found to be PATH_ADDED */
    struct file_place directory; /* the data directory of PATH_MEMBER; otherwise not known */
    char first[FIRST_PATH_SIZE], root[PATH_SIZE];
    char first_name[DATABASE_NAME_MAX + 1]; /* with which the leader has told it to join instead */
    struct start_options o;
    struct hosted *h;
    bool is_pinned;
    bool imports; /* under `dust run --data`, even a connection that only reads makes a database of the file */
};

/* ---- open.c ---- */

/* Tries until the path is open, or cannot be. op->h is pinned then, or NULL for a plain database. */
int opening_run(struct opening *op, struct err *e);
bool opening_may_write(const struct opening *op);
int opening_read_with_warning(struct opening *op, const struct err *why);

/* ---- add_on_open.c ---- */

/* The action for PATH_ADDED. */
int add_on_open(struct opening *op, struct err *e);

/* The leader has named the cluster's first database. The member joins with that, and this file is added to it. */
int add_on_open_follow_redirect(struct opening *op, struct err *e);

/* A file with content cannot join, but can be imported once the member has joined with another. DUST_NOTFOUND: it has
 * the name of the cluster's first database, or the leader does not tell. */
int add_on_open_join_beside(struct opening *op, struct err *e);

/* Has another file got the address meanwhile, as the first database of a member that this one belongs to? */
bool add_on_open_is_due(struct opening *op, int rv);

#endif
