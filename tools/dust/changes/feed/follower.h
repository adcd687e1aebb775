/* follower - turns the records of a member's log into events. One thread at a time. After any failure it has to be closed,
 * and a new one goes on from the store's last commit. */
#ifndef DUST_TOOLS_CHANGES_FEED_FOLLOWER_H
#define DUST_TOOLS_CHANGES_FEED_FOLLOWER_H

#include <limits.h>

#include "tools/dust/archive/core/ledger.h"
#include "tools/dust/archive/core/module.h"
#include "tools/dust/changes/feed/events.h"
#include "tools/dust/changes/feed/shadow.h"

struct follower_options {
    struct archiver_options member; /* only `api`, `path` and `log` */
    uint64_t keep_bytes;
    const atomic_bool *is_stopping;
    _Atomic uint64_t *needs_after; /* the follower keeps it at the index after which it needs the log */
};

struct follower {
    const struct follower_options *options;
    char dir[PATH_MAX + 8];
    sqlite3 *member;
    struct root root;
    struct feed_store store;
    struct feed_progress progress;
    struct ledger ledger; /* an account's data is its shadow, or NULL while it has none */
    struct events events;
    struct decoder *decoder;
    struct buffer records, chunk;
    bool is_catching_up; /* transactions are applied, but neither decoded nor settled */
    bool is_writing;     /* the store has an open transaction */
    uint64_t logged_ms;  /* when it last said that it cannot decode */
    struct blocks blocks;
};

/* *out is to be closed in any case. If the store is of another cluster, it is emptied. */
int follower_open(const struct follower_options *options, struct follower **out, struct err *e);
void follower_close(struct follower *f);

static inline bool follower_has_started(const struct follower *f)
{
    return !vid_none(&f->progress.cluster);
}

/* Follows the next records up to the index `until`, and sets *len to their size in bytes. DUST_NOTFOUND: the member no
 * longer has them. DUST_STALE: the member's log is another one now. */
int follower_read(struct follower *f, uint64_t until, size_t *len, struct err *e);

/* When there was nothing to read: moves the feed's index to the member's, if no transaction lies between. */
int follower_note_head(struct follower *f, struct err *e);

int follower_begin(struct follower *f, struct err *e);

/* Also removes the events that are no longer to be kept. */
int follower_commit(struct follower *f, struct err *e);

/* Gives the account a shadow if it has none. */
int follower_shadow(struct follower *f, struct account *a, struct shadow **out, struct err *e);

/* These two add to the present event: what has changed in the database, and that it was dropped. The first settles the
 * shadow, and the second removes it. */
int follower_report_changes(struct follower *f, struct account *a, struct err *e);
int follower_report_drop(struct follower *f, struct account *a, struct err *e);

/* Adds to the present event that the database, which consumers know as `old_name`, has the account's name now. */
int follower_report_rename(struct follower *f, const struct account *a, const char *old_name, struct err *e);

/* Forgets the accounts that were dropped and have no shadow. */
void follower_forget_dropped(struct follower *f);

#endif
