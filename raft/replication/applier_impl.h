/* The private state of applier.c. Only that file, log_start.c, log_replay.c and their tests include this. */
#ifndef DUST_RAFT_REPLICATION_APPLIER_IMPL_H
#define DUST_RAFT_REPLICATION_APPLIER_IMPL_H

#include "raft/replication/applier.h"
#include "vfs/db/assembly.h"

struct applier {
    raft_index skip_until;   /* the entries up to here are in the database file already */
    raft_index seen_applied; /* libraft's last_applied at the last applier_follow_log */
    struct heads heads;
    uint32_t slot; /* a reader slot in the page store, to pin the parent version */
    bool has_slot;

    /* The transaction whose chunks are being reassembled. */
    bool assembling;
    bool own;                   /* it is this member's oldest speculative version, so its pages are here already */
    bool is_rewrite;            /* as in struct entry */
    raft_index assembling_from; /* the index of its first chunk */
    struct vid id, parent;
    uint32_t next_part;
    struct assembly parts; /* unused if `own` */

    raft_index missed_from; /* the first chunk of a transaction that failed to apply; 0: none did */
    raft_index replay_from; /* it has yet to read the log from here on; 0: it follows the log */
    bool paused;
    bool is_lost; /* the log does not lead on from its file, so it stays paused until its pages are fetched */
};

#endif
