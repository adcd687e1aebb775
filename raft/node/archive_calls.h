/* archive_calls - what an archiver asks of a running member. For SQL threads, like the functions of node.h. */
#ifndef DUST_RAFT_NODE_ARCHIVE_CALLS_H
#define DUST_RAFT_NODE_ARCHIVE_CALLS_H

#include "vfs/format/log_record.h"
#include "vfs/util/err.h"

struct node;

struct node_version {
    struct vid cluster;
    uint64_t member;
    struct vid id;
    uint64_t index; /* the version was the head at this index; no transaction lies between its own index and this one */
    uint64_t time_us; /* its commit time; 0: not known */
    uint64_t database;
    bool is_shared; /* the cluster has had an added database, so an archive needs its whole log */
};

/* The values travel between processes. */
enum node_question {
    NODE_LOG_END,     /* as NODE_OWN_VERSION; but with `is_shared`, only the index up to which the member has the log */
    NODE_OWN_VERSION, /* a version of the database */
    NODE_SHARED_START, /* the index of shared_log_start */
};

/* Describes the committed version that has this number in the page store, or the head for 0. DUST_AGAIN: the version is
 * too old to be known. */
int node_version(struct node *n, enum node_question question, uint64_t database, uint64_t seq, struct node_version *out,
    struct err *e);

/* As shared_log_read. *records is from malloc. If the member has not come as far as `from`, the leader is asked:
 * the result is DUST_STALE if the cluster has not either, and no records if the leader does not answer. */
int node_read_log(struct node *n, const struct log_cursor *from, uint8_t **records, size_t *len, struct err *e);

#endif
