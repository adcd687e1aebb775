/* shared_record - the records of a log that several databases share, as a member hands them to an archiver and as the
 * archive stores them.
 *
 * Once a member has had an added database, there is one record for every entry of its log, whether it took effect or
 * not. Whoever reads them repeats the parent check. They are log records (log_record.h) whose transaction index is 0,
 * and whose bytes are:
 *
 *      0  1  bytes of the name
 *      1     a name: of the added database that the entry is about, as it was just before the entry, or else of the
 *            first database. It is empty if the member no longer knows the database
 *            the entry, in its envelope (raft/storage/envelope.c); nothing for an entry of Raft's own
 *
 * Pure functions; any thread. */
#ifndef DUST_VFS_FORMAT_SHARED_RECORD_H
#define DUST_VFS_FORMAT_SHARED_RECORD_H

#include <sodium.h>

#include "vfs/format/log_record.h"

#define SHARED_RECORD_OVERHEAD 280u /* bytes beside the header and the chunk, at most */
#define SHARED_MARK_BYTES 128u      /* they include a chunk's transaction id */

struct shared_record {
    const char *name;
    size_t name_len;
    const uint8_t *entry;
    size_t len;
};

static inline bool log_record_is_shared(const struct log_record *r)
{
    return r->transaction_index == 0;
}

static inline size_t shared_record_size(const struct shared_record *r)
{
    return LOG_RECORD_HEADER + 1 + r->name_len + r->len;
}

/* `out` has shared_record_size(r) bytes, and the name at most 255. */
static inline void shared_record_put(uint64_t index, const struct shared_record *r, uint8_t *out)
{
    put64(out, index);
    put64(out + 8, 0);
    put32(out + 16, (uint32_t)(1 + r->name_len + r->len));
    out[LOG_RECORD_HEADER] = (uint8_t)r->name_len;
    memcpy(out + LOG_RECORD_HEADER + 1, r->name, r->name_len);
    if (r->len != 0) {
        memcpy(out + LOG_RECORD_HEADER + 1 + r->name_len, r->entry, r->len);
    }
}

/* Returns false if the bytes end too soon. */
static inline bool shared_record_get(const struct log_record *from, struct shared_record *r)
{
    if (from->len == 0 || from->len - 1 < from->entry[0]) {
        return false;
    }
    *r = (struct shared_record){.name = (const char *)from->entry + 1,
        .name_len = from->entry[0],
        .entry = from->entry + 1 + from->entry[0],
        .len = from->len - 1 - from->entry[0]};
    return true;
}

/* What a cursor has as its head after this entry. It tells one history from another. */
static inline struct vid shared_record_mark(const uint8_t *entry, size_t len)
{
    struct vid mark;

    crypto_generichash(mark.b, sizeof mark.b, entry, len < SHARED_MARK_BYTES ? len : SHARED_MARK_BYTES, NULL, 0);
    return mark;
}

/* Moves the cursor past the record at this index. */
static inline void shared_record_pass(struct log_cursor *cursor, uint64_t index, const struct shared_record *r)
{
    static const struct vid none;
    struct vid head = r->len != 0 ? shared_record_mark(r->entry, r->len) : cursor->is_shared ? cursor->head : none;

    *cursor = (struct log_cursor){.index = index, .head = head, .is_shared = true};
}

#endif
