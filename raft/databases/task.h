/* task - opens, closes, moves or removes the files of one added database. It is the part of database_cache.c that blocks. */
#ifndef DUST_RAFT_DATABASES_TASK_H
#define DUST_RAFT_DATABASES_TASK_H

#include <raft.h>

#include "raft/databases/placement.h"
#include "raft/util/work.h"

struct catalog_row;
struct node;
struct replica;

struct task {
    struct work work;
    struct node *node;
    struct catalog_row *row; /* only the event loop thread looks at it */
    struct placement place;
    int rv;
    struct err e;

    /* task_open */
    struct database *db;
    struct database_content content;
    bool is_own;           /* this member has written that version: its label or its page checksums say so */
    bool awaits_hand_over; /* the file in a stand-in's way may be a copy that `dust run --files` is about to delete */
    struct vid written;    /* the version of the page checksums, if the file has another; otherwise all zeros */
    struct vid stopped;    /* its version at the member's last stop, or all zeros */
    struct vid trusted;    /* given: a version that the file may have nevertheless */

    /* task_close */
    struct replica *replica; /* NULL: the database is asleep */
    bool removes, keeps_name, keeps_files;
    struct head_info base; /* what the file has afterwards */
    raft_index covered;    /* the log that its head holds */
    raft_index last_entry; /* the newest about it when the task began */
    bool is_complete;      /* the file has that head */

    /* task_move */
    unsigned n_moves; /* of the row when the task began */
    bool is_parked;
    unsigned n_formers;
    char formers[][DATABASE_NAME_MAX + 1]; /* the other names that they may have */
};

/* Gives `db` with an empty page store, and the file's `content`. If it sets `written`, the checksums are untouched,
 * and the task has to be abandoned: only the log tells an interrupted checkpoint from an older copy. */
void task_open(struct task *t);

/* Undoes that. Any thread. */
void task_abandon(struct task *t);

/* Ends the replica's service and runs its last checkpoint. Removes the files if `removes` is set. Frees the replica and
 * its database, unless it is revoked. */
void task_close(struct task *t);

/* Parks the files of a sleeping database that was renamed, or brings the parked ones to its name. */
void task_move(struct task *t);

/* Frees a replica that nobody uses, and hands its database back. */
void task_release(struct replica *r);

#endif
