/* shared_log - copies the whole log of a member with several databases, for an archiver. Event loop thread only. */
#ifndef DUST_RAFT_REPLICATION_SHARED_LOG_H
#define DUST_RAFT_REPLICATION_SHARED_LOG_H

#include "vfs/format/log_record.h"

struct node;

/* As log_reader_read for the first database, until the cluster adds another. From there on the records are shared ones
 * (vfs/format/shared_record.h), in which the first database has the name `first`. */
int shared_log_read(struct node *n, struct log_cursor from, const char *first, uint8_t *out, size_t *len);

/* The index up to which the member knows the log to be committed. */
uint64_t shared_log_end(const struct node *n);

/* Finds a recent index such that every transaction that began up to it has ended by now. So the databases as they are
 * now or later, and the log after that index, lead to every later version. False: the member cannot tell yet. */
bool shared_log_start(const struct node *n, uint64_t *index);

#endif
