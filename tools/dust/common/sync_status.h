/* sync_status - how `dust run --files` tells this machine's other commands of its state, also when the store cannot be written.
 *
 * Each lock has an auxiliary start record (raft/identity/start_file.h). That of a dead process does not count. */
#ifndef DUST_TOOLS_COMMON_SYNC_STATUS_H
#define DUST_TOOLS_COMMON_SYNC_STATUS_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/identity/start_file.h"
#include "vfs/format/lock_table.h"
#include "vfs/util/err.h"

#define SYNC_STATUS_PATH_SIZE 1024
#define SYNC_STATUS_LIST_SIZE 8192

/* Why a member does not take the lock (tools/dust/run/files/agreement.h). The holder has only the first two. */
/* In the column `is_chosen` of a store's table `member`: the member has files that are not stored yet (file_replication/deferral.h). */
#define IS_DEFERRING 2
#define DEFERRING_MEMBERS "(SELECT id FROM member WHERE is_chosen = 2)"

enum sync_wait {
    SYNC_WAIT_NONE,
    SYNC_WAIT_FAILURE,
    SYNC_WAIT_SETTINGS,      /* the cluster has others */
    SYNC_WAIT_OFFER,         /* for another member's */
    SYNC_WAIT_CHOICE,        /* the machines have different files */
    SYNC_WAIT_SEEDER,        /* another member is to store its files first */
    SYNC_WAIT_ABSENT_SEEDER, /* the same, but it is down, or runs no program */
};

/* Why the store's table `skipped` names a path (tools/dust/run/files/skipped.h). The numbers are stored. */
enum skip_kind {
    SKIP_UNREADABLE = 0,
    SKIP_UNWRITTEN = 1,         /* the stored entry is not in its place on that machine */
    SKIP_LEFT = 2,              /* it is not in the store, or has another mode there, but cannot be changed */
    SKIP_FLUSHED_EXCLUSION = 3, /* the program flushes it, but --files-exclude leaves it out */
    SKIP_UNSEEN = 4,            /* it has changed in a way that no commit waits for */
    SKIP_RESERVED = 5,          /* its name is one of dust's */
};

struct sync_status {
    char lock[LOCK_NAME_SIZE];
    uint32_t is_holder, wait;
    uint64_t n_files, bytes;    /* in the store */
    uint64_t behind_since_ms;   /* by clock_ms(): since when a change is not stored, or not written out; 0: none is */
    char problem[ERR_TEXT_MAX]; /* with its remedy. Empty while a wait may still pass by itself */
    char costliest[SYNC_STATUS_PATH_SIZE];   /* of the files that are stored again and again, or empty */
    char set_aside[SYNC_STATUS_PATH_SIZE];   /* one such file, at its new path, or empty */
    char directories[SYNC_STATUS_LIST_SIZE]; /* of --files, with a line break after each */
};

/* Of all locks. */
struct sync_summary {
    unsigned n_locks;
    long long n_files, bytes, lag_ms;
    char directories[SYNC_STATUS_LIST_SIZE];
};

/* `first` is the member's first database. Failures are ignored. */
void sync_status_write(struct start_file *file, const char *first, const struct sync_status *status);

void sync_status_visit(const char *first, void (*visit)(void *ctx, const struct sync_status *status), void *ctx);
struct sync_summary sync_status_sum(const char *first);

#endif
