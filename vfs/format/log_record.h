/* log_record - a log entry of a committed transaction, as a member hands it to an archiver and as the archive stores
 * it.
 *
 *      0  8  the entry's index
 *      8  8  the index of the transaction's last entry, which is the transaction's own index
 *     16  4  bytes of the entry
 *     20     the entry (entry.c)
 *
 * All integers are little-endian. Pure functions; any thread. */
#ifndef DUST_VFS_FORMAT_LOG_RECORD_H
#define DUST_VFS_FORMAT_LOG_RECORD_H

#include <stdbool.h>
#include <stddef.h>

#include "vfs/format/vid.h"
#include "vfs/util/bytes.h"

#define LOG_RECORD_HEADER 20u
#define LOG_RECORDS_MAX                                                                                                \
    ((size_t)1000 << 10) /* bytes in one answer of a member; a message between processes holds them */

/* A place between two log entries. */
struct log_cursor {
    uint64_t index;   /* of the last entry before it */
    struct vid head;  /* the newest complete transaction before it */
    uint32_t chunk;   /* the next chunk of the transaction that it is in the middle of; 0: it is between two */
    uint64_t pending; /* that transaction's index */
    bool is_shared; /* shared records lead here (shared_record.h). Then `head` is a mark, or none if it is not known */
};

struct log_record {
    uint64_t index, transaction_index;
    const uint8_t *entry;
    uint32_t len;
};

/* `out` has LOG_RECORD_HEADER + r->len bytes. */
static inline void log_record_put(const struct log_record *r, uint8_t *out)
{
    put64(out, r->index);
    put64(out + 8, r->transaction_index);
    put32(out + 16, r->len);
    memcpy(out + LOG_RECORD_HEADER, r->entry, r->len);
}

/* Reads the record at *at of `len` bytes, and moves *at past it. Returns false if the bytes end too soon. */
static inline bool log_record_get(const uint8_t *data, size_t len, size_t *at, struct log_record *r)
{
    if (len - *at < LOG_RECORD_HEADER || len - *at - LOG_RECORD_HEADER < get32(data + *at + 16)) {
        return false;
    }
    *r = (struct log_record){.index = get64(data + *at),
        .transaction_index = get64(data + *at + 8),
        .len = get32(data + *at + 16),
        .entry = data + *at + LOG_RECORD_HEADER};
    *at += LOG_RECORD_HEADER + r->len;
    return true;
}

#endif
