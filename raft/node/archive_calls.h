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
};

/* Describes the committed version that has this number in the page store, or the head for 0. DUST_AGAIN: the version is
 * too old to be known. */
int node_version(struct node *n, uint64_t database, uint64_t seq, struct node_version *out, struct err *e);

/* As log_reader_read. *records is from malloc. If the member has not come as far as `from`, the leader is asked:
 * the result is DUST_STALE if the cluster has not either, and no records if the leader does not answer. */
int node_read_log(
    struct node *n, uint64_t database, const struct log_cursor *from, uint8_t **records, size_t *len, struct err *e);

#endif
