/* log_reader - copies the committed transactions out of the in-memory log, for an archiver. Event loop thread only. */
#ifndef DUST_RAFT_REPLICATION_LOG_READER_H
#define DUST_RAFT_REPLICATION_LOG_READER_H

#include "vfs/format/log_record.h"

struct replica;

/* Writes the records that follow `from` to `out`, which has LOG_RECORDS_MAX bytes, and their size to *len. Rejected
 * entries, and transactions that are not complete yet, are left out.
 *
 * DUST_OK        with *len 0 if nothing follows, or if the member cannot tell yet
 * DUST_VOID      this member has not come as far as `from`
 * DUST_NOTFOUND  the entries that follow have been compacted away
 * DUST_STALE     `from` is not in this member's history */
int log_reader_read(struct replica *r, struct log_cursor from, uint8_t *out, size_t *len);

#endif
