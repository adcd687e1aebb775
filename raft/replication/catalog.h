/* catalog - the added databases of the cluster: all but the first. See catalog.c. Event loop thread only, unless a
 * comment says otherwise. */
#ifndef DUST_RAFT_REPLICATION_CATALOG_H
#define DUST_RAFT_REPLICATION_CATALOG_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

#include "raft/replication/chain.h"
#include "raft/storage/descriptor.h"
#include "raft/storage/envelope.h"
#include "raft/storage/listing.h"

struct node;
struct replica;

enum row_state { ROW_ASLEEP, ROW_OPENING, ROW_AWAKE, ROW_CLOSING, ROW_IMPORTING };

/* Where its files are after a rename (name_records.c). */
enum row_move { MOVE_IN_PLACE, MOVE_LEAVING, MOVE_PARKED };

/* The queues of rows that wait to be woken. */
enum row_queue { QUEUE_WANTED, QUEUE_BACKGROUND, ROW_QUEUES };

struct catalog_row {
    /* The same on every member. */
    struct listing listing;
    struct stream stream;
    raft_index dropped_at; /* 0: it is not dropped */

    /* This member's copy. */
    struct vid saved;       /* its file has this version or a later one, durably */
    raft_index saved_until; /* … which holds all of the log up to here */
    raft_index last_entry;  /* the newest entry about it that was applied here */
    raft_index owed_until;  /* a Raft snapshot waits until that much is saved; 0: none does */
    bool is_doomed;         /* the leader has dropped it, and that entry has not arrived yet */
    bool was_written_here;  /* the log has a transaction or an import of this member's, so there has been a file */

    /* Written by name_records.c. */
    enum row_move move;
    unsigned n_moves; /* that have begun in this process */
    struct name_record *name_records;

    /* Written by databases/database_cache.c. */
    enum row_state state;
    struct replica *replica; /* in ROW_AWAKE */
    uint64_t wanted_ms;      /* when it was last asked for */
    uint64_t used_ms;        /* … or had an entry or a connection */
    uint64_t import_token;   /* in ROW_IMPORTING */
    uint64_t failed_ms;      /* when it last could not be opened or removed */
    struct err *failure;     /* why; NULL if the last attempt has worked */
    uint64_t reported_ms;    /* when that was last logged */
    bool keeps_files;        /* it is dropped, and its files are left for an import (databases/start_over.c) */
    bool has_stand_in;       /* another file had its path when it was last opened */
    bool is_scrubbed;        /* it is the one that the scrub is at */

    uint64_t withdraw_at_ms;   /* databases/abandoned.c; 0: never */
    struct sequence *sequence; /* proposer.c; may be NULL */
    struct catalog_row *next[ROW_QUEUES];
    bool is_queued[ROW_QUEUES];
};

static inline bool row_has_content(const struct catalog_row *row)
{
    return !vid_none(&row->listing.born);
}

/* Does the log have entries that are not in its file? */
static inline bool row_is_dirty(const struct catalog_row *row)
{
    return row->last_entry > row->saved_until;
}

/* ---- lifecycle ---- */

/* Allocates the state. NULL: out of memory. */
struct catalog *catalog_new(void);
void catalog_deinit(struct node *n);

/* A libraft instance has loaded its snapshot, which may be NULL, and its log. The entries up to `committed` count at
 * once, so that their databases can be read without a leader. DUST_NOMEM. */
int catalog_load(struct node *n, const struct raft_snapshot *snapshot, raft_index start,
    const struct raft_entry *entries, size_t n_entries, raft_index committed, struct err *e);

/* ---- the state machine ---- */

/* Applies a committed entry. *out is the database that it is about, or NULL. DUST_NOMEM. */
int catalog_apply(struct node *n, raft_index index, const struct envelope *v, struct catalog_row **out, struct err *e);

/* Takes over what a Raft snapshot at this index lists, unless the catalog is further. DUST_NOMEM. */
int catalog_adopt(struct node *n, raft_index index, const struct descriptor *d);

/* That snapshot is this member's now, so its files have what it lists. */
void catalog_installed(struct node *n, raft_index index, const struct descriptor *d);

/* The index up to which it knows the log. It can be ahead of what libraft has applied. */
raft_index catalog_position(const struct node *n);

/* Lets other threads know the position. They may call the second, whose result can be older. */
void catalog_publish(struct node *n);
raft_index catalog_published(const struct node *n);

/* Combines the heads of all rows as of this index into *version. False: they are not known. */
bool catalog_mix_heads(const struct node *n, raft_index index, struct vid *version);

/* ---- looking ---- */

/* Has the cluster ever had an added database? Then every member supports them. */
bool catalog_in_use(const struct node *n);

/* The rows, by ascending id. Those of dropped databases stay until their files are set aside. */
unsigned catalog_size(const struct node *n);
struct catalog_row *catalog_at(const struct node *n, unsigned i);
struct catalog_row *catalog_find(const struct node *n, uint64_t id);

/* These leave out the dropped ones. */
struct catalog_row *catalog_named(const struct node *n, const char *name);
unsigned catalog_count(const struct node *n);
uint64_t catalog_bytes_below(const struct node *n, uint64_t id);

/* May the file of a dropped or renamed database still have this row's name? */
bool catalog_name_is_taken(const struct node *n, const struct catalog_row *row);

/* The version of a database before its first transaction. It has no pages. */
struct vid catalog_seed(const struct vid *cluster, uint64_t id);

/* ---- waking ---- */

/* Every change of a row's `state` goes through this. */
void catalog_set_state(struct catalog_row *row, enum row_state to);

/* Somebody waits for this database: wake it, or keep it awake. */
void catalog_want(struct node *n, struct catalog_row *row);

void catalog_enqueue(struct node *n, struct catalog_row *row, enum row_queue queue);
struct catalog_row *catalog_dequeue(struct node *n, enum row_queue queue);
bool catalog_has_queued(const struct node *n, enum row_queue queue);

/* Frees a row whose files are gone. */
void catalog_remove(struct node *n, struct catalog_row *row);

/* ---- compaction ---- */

/* The row's file has this version, and all of the log up to this index. */
void catalog_note_saved(struct node *n, struct catalog_row *row, const struct vid *version, raft_index index);

/* Can a Raft snapshot be taken of what libraft has applied? */
bool catalog_may_snapshot(const struct node *n);

/* Adds the listings to *d; the caller frees them. From now on the dirty rows are owed. False: out of memory. */
bool catalog_begin_snapshot(struct node *n, struct descriptor *d);

/* Waits until no row is owed. False: that takes too long, or the instance is closing. In the thread pool. */
bool catalog_await_saved(struct node *n);

/* Ends that wait, and forgets what is owed. */
void catalog_end_snapshot(struct node *n);

/* Set by databases/parking.h. In a pause the application's databases are meant to be stand-ins, so none is blocked. */
void catalog_set_paused(struct node *n, bool is_paused);
bool catalog_is_paused(const struct node *n);
bool catalog_is_handed_out(const struct node *n, const struct catalog_row *row);

#endif
