/* A log entry: its format, and how it is read and checked. How it is made: entry_seal.c.
 *
 * Format of one part; all integers little-endian:
 *      0   3  magic "dle"
 *      3   1  format, 2
 *      4   1  kind, 1: pages of a transaction
 *      5   1  flags: bit 0: the last part; the others 0
 *      6   1  page size, as a power of two: 9 to 16
 *      7   1  0
 *      8   4  used: bytes of the part up to the end of its records
 *     12   4  number of the part, from 0
 *     16  16  id of the transaction, not all zeros
 *     32  16  id of its parent
 *     48   8  origin: the member where it was written
 *     56   8  origin_seq: that member's number for it
 *     64   4  size of the database after it, in pages; at least 1
 *     68   4  number of records in this part
 *     72   4  bytes of SQL text; 0 in all parts but the first
 *     76      SQL text, then the records, up to `used`
 *     then    zeros, up to a multiple of 8
 *     then 8  checksum: page_sum (XXH3) over everything before it; in format 1, the first 8 bytes of BLAKE2b-128
 * The length of the part is exactly that, and so a multiple of 8, as libraft wants it.
 *
 * The SQL text may end with the commit time: a NUL, the letter T, and 8 bytes of microseconds since 1970. It counts as part
 * of the text, so the id covers it.
 * Before the time there may be a new table of named locks: a NUL, the table (lock_table.h), a NUL, the letter L, and 8
 * bytes with the table's length. A transaction of an added database has the token of a named lock there instead: a NUL,
 * the letter F, and 8 bytes; once for each of its locks. Before all of these, a NUL and the letter V say that the transaction
 * rewrites the database (raft/health/erasure.c). Versions before 0.9.0 take those two bytes, and all tokens but the last, for text.
 *
 * A record:
 *     varint  page number
 *     varint  0: a page follows
 *             2 * n: a difference of n bytes against the parent's page follows, n >= 1 (delta.c)
 *             2 * n + 1: a difference of n bytes against a page of zeros follows, n >= 0
 *     bytes
 * A varint is 7 bits a byte, the lowest first, the high bit set in all but the last, and as short as its
 * value allows. Page numbers ascend over all parts and lie between 1 and the size of the database after the
 * transaction.
 *
 * id = BLAKE2b-128 over
 *     12  "dust entry 1"
 *     16  parent
 *      8  origin
 *      8  origin_seq
 *      4  page size in bytes
 *      4  size of the database after it, in pages
 *      4  bytes of SQL text
 *         the SQL text, and the records of all parts
 * so it does not depend on where the parts were cut, and names the whole history through the parent.
 *
 * A part of another format is left to the dust that knows it (DUST_VERSION), as is a part of our format with
 * a right checksum but a kind or a flag that we do not know. The checksum is against decay, not against
 * malice: anybody can make one. Every value is checked all the same, and the id is what proves the content.
 *
 * No state but what is passed in; any thread. */
#include "vfs/format/entry.h"

#include <assert.h>
#include <sodium.h>

#include "vfs/format/delta.h"
#include "vfs/format/entry_impl.h"
#include "vfs/format/page_sum.h"

_Static_assert(HEAD_SIZE + TIME_SIZE + 7 + CHECKSUM_SIZE <= ENTRY_OVERHEAD, "ENTRY_OVERHEAD is too small");
_Static_assert(ENTRY_HASH_SIZE >= sizeof(crypto_generichash_state) + 63, "ENTRY_HASH_SIZE is too small");

void entry_checksum(const uint8_t *part, size_t len, uint8_t out[CHECKSUM_SIZE])
{
    uint8_t hash[16];

    if (part[OFF_FORMAT] != FORMAT_BLAKE) {
        put64(out, page_sum(part, len - CHECKSUM_SIZE));
        return;
    }
    crypto_generichash(hash, sizeof hash, part, len - CHECKSUM_SIZE, NULL, 0);
    memcpy(out, hash, CHECKSUM_SIZE);
}

/* ---- the id ---- */

/* The hash's state within the room for it. */
static crypto_generichash_state *hash_state(uint8_t room[ENTRY_HASH_SIZE])
{
    return (crypto_generichash_state *)(void *)(room + (-(uintptr_t)room & 63));
}

void entry_id_begin(uint8_t room[ENTRY_HASH_SIZE], const struct vid *parent, uint64_t origin, uint64_t origin_seq,
    uint32_t page_size, uint32_t n_pages_after, uint32_t sql_len)
{
    uint8_t head[ID_HEAD_SIZE];

    memcpy(head, "dust entry 1", 12);
    memcpy(head + 12, parent->b, 16);
    put64(head + 28, origin);
    put64(head + 36, origin_seq);
    put32(head + 44, page_size);
    put32(head + 48, n_pages_after);
    put32(head + 52, sql_len);
    crypto_generichash_init(hash_state(room), NULL, 0, sizeof(struct vid));
    crypto_generichash_update(hash_state(room), head, sizeof head);
}

void entry_id_add(uint8_t room[ENTRY_HASH_SIZE], const void *data, size_t len)
{
    if (len != 0) {
        crypto_generichash_update(hash_state(room), data, len);
    }
}

void entry_id_end(uint8_t room[ENTRY_HASH_SIZE], struct vid *id)
{
    crypto_generichash_final(hash_state(room), id->b, sizeof id->b);
}

/* ---- reading ---- */

/* Read the record at r->next. Returns false if it is not a valid one or reaches beyond `end`. */
static bool record_get(struct entry_record *r, const uint8_t *end, uint32_t page_size)
{
    const uint8_t *p = r->next;
    uint32_t pgno, tag;

    p = varint_get(p, end, &pgno);
    p = p != NULL ? varint_get(p, end, &tag) : NULL;
    if (p == NULL) {
        return false;
    }
    r->pgno = pgno;
    r->kind = tag == 0 ? ENTRY_IMAGE : (tag & 1) != 0 ? ENTRY_FRESH : ENTRY_DELTA;
    r->len = tag == 0 ? page_size : tag >> 1;
    if (r->len > (size_t)(end - p)) {
        return false;
    }
    r->data = p;
    r->next = p + r->len;
    return true;
}

bool entry_next(const struct entry *entry, struct entry_record *r)
{
    if (r->left == 0) {
        return false;
    }
    r->left--;
    return record_get(r, entry->records + entry->records_len, entry->page_size);
}

bool entry_first(const struct entry *entry, struct entry_record *r)
{
    r->next = entry->records;
    r->left = entry->n_records;
    return entry_next(entry, r);
}

/* Every record, in itself and in its place. Fills in the first and last page number. */
static bool records_valid(struct entry *x)
{
    const uint8_t *end = x->records + x->records_len;
    struct entry_record r = {.next = x->records};

    for (uint32_t i = 0; i < x->n_records; i++) {
        if (!record_get(&r, end, x->page_size) || r.pgno <= x->last_pgno || r.pgno > x->n_pages_after ||
            (r.kind != ENTRY_IMAGE && delta_check(x->page_size, r.data, r.len) != DUST_OK)) {
            return false;
        }
        if (i == 0) {
            x->first_pgno = r.pgno;
        }
        x->last_pgno = r.pgno;
    }
    return r.next == end;
}

static bool all_zeros(const uint8_t *p, size_t n)
{
    while (n > 0 && *p == 0) {
        p++;
        n--;
    }
    return n == 0;
}

static int damaged(struct err *e, const char *how)
{
    return err_set(e, DUST_CORRUPT, "the log entry is corrupt: %s", how);
}

static void split_off_time(struct entry *x)
{
    const uint8_t *end = (const uint8_t *)x->sql + x->sql_len;

    x->text_len = x->sql_len;
    if (x->sql_len >= TIME_SIZE && end[-TIME_SIZE] == '\0' && end[1 - TIME_SIZE] == TIME_TAG) {
        x->sql_len -= TIME_SIZE;
        x->time_us = get64(end - 8);
    }
}

static bool split_off_token(struct entry *x, uint64_t *token)
{
    const uint8_t *end = (const uint8_t *)x->sql + x->sql_len;
    bool is_there = x->sql_len >= TOKEN_SIZE && end[-TOKEN_SIZE] == '\0' && end[1 - TOKEN_SIZE] == TOKEN_TAG;

    if (is_there) {
        x->sql_len -= TOKEN_SIZE;
        *token = get64(end - 8);
    }
    return is_there;
}

static void split_off_tokens(struct entry *x)
{
    (void)split_off_token(x, &x->token);
    x->more.n = 0;
    while (x->more.n < CONNECTION_LOCKS_MAX && split_off_token(x, &x->more.tokens[x->more.n])) {
        x->more.n++;
    }
}

static void split_off_locks(struct entry *x)
{
    const uint8_t *end = (const uint8_t *)x->sql + x->sql_len;

    if (x->sql_len >= LOCKS_OVERHEAD && end[-10] == '\0' && end[-9] == LOCKS_TAG &&
        get64(end - 8) <= x->sql_len - LOCKS_OVERHEAD) {
        x->locks_len = (uint32_t)get64(end - 8);
        x->sql_len -= x->locks_len + LOCKS_OVERHEAD;
        x->locks = (const uint8_t *)x->sql + x->sql_len + 1;
    }
}

static void split_off_rewrite(struct entry *x)
{
    const uint8_t *end = (const uint8_t *)x->sql + x->sql_len;

    x->is_rewrite = x->sql_len >= REWRITE_SIZE && end[-REWRITE_SIZE] == '\0' && end[1 - REWRITE_SIZE] == REWRITE_TAG;
    if (x->is_rewrite) {
        x->sql_len -= REWRITE_SIZE;
    }
}

bool entry_peek(const void *buf, size_t len, struct entry *out)
{
    const uint8_t *p = buf;

    if (len < HEAD_SIZE) {
        return false;
    }
    memcpy(out->id.b, p + OFF_ID, 16);
    memcpy(out->parent.b, p + OFF_PARENT, 16);
    out->origin = get64(p + OFF_ORIGIN);
    out->part = get32(p + OFF_PART);
    out->last = p[OFF_FLAGS] == FLAG_LAST;
    out->page_size = (uint32_t)1 << (p[OFF_PAGE_SIZE] & 31);
    out->n_pages_after = get32(p + OFF_N_PAGES);
    out->sql = (const char *)p + HEAD_SIZE;
    out->sql_len = get32(p + OFF_SQL_LEN) <= len - HEAD_SIZE ? get32(p + OFF_SQL_LEN) : 0;
    out->time_us = out->token = out->locks_len = 0;
    out->locks = NULL;
    split_off_time(out);
    split_off_tokens(out);
    split_off_locks(out);
    split_off_rewrite(out);
    return true;
}

int entry_decode(const void *buf, size_t len, struct entry *out, struct err *e)
{
    const uint8_t *p = buf;
    uint8_t sum[CHECKSUM_SIZE];
    struct entry x;
    uint32_t used;

    if (p == NULL || len <= OFF_FORMAT || memcmp(p, ENTRY_MAGIC, 3) != 0) {
        return damaged(e, "it does not start with a valid header");
    }
    if (p[OFF_FORMAT] > FORMAT) {
        return err_set(e, DUST_VERSION,
            "the log entry has format %u, but this version of dust supports formats up to %u: a newer version wrote "
            "it; upgrade dust",
            p[OFF_FORMAT], FORMAT);
    }
    if (p[OFF_FORMAT] == 0) {
        return damaged(e, "its format number is 0");
    }
    if (len < part_size(HEAD_SIZE)) {
        return damaged(e, "it is truncated");
    }
    used = get32(p + OFF_USED);
    if (used < HEAD_SIZE || used > len || part_size(used) != len) {
        return damaged(e, "its length does not match its header");
    }
    entry_checksum(p, len, sum);
    if (memcmp(sum, p + len - CHECKSUM_SIZE, CHECKSUM_SIZE) != 0) {
        return damaged(e, "its checksum is wrong");
    }
    if (p[OFF_KIND] != KIND_PAGES || (p[OFF_FLAGS] & ~FLAG_LAST) != 0 || p[OFF_ZERO] != 0) {
        return err_set(e, DUST_VERSION,
            "the log entry has an unknown kind (%u, flags %u): a newer version of dust wrote it; upgrade dust",
            p[OFF_KIND], p[OFF_FLAGS]);
    }
    x = (struct entry){
        .origin = get64(p + OFF_ORIGIN),
        .origin_seq = get64(p + OFF_ORIGIN_SEQ),
        .n_pages_after = get32(p + OFF_N_PAGES),
        .part = get32(p + OFF_PART),
        .last = p[OFF_FLAGS] == FLAG_LAST,
        .sql = (const char *)p + HEAD_SIZE,
        .sql_len = get32(p + OFF_SQL_LEN),
        .n_records = get32(p + OFF_N_RECORDS),
    };
    memcpy(x.id.b, p + OFF_ID, 16);
    memcpy(x.parent.b, p + OFF_PARENT, 16);
    if (p[OFF_PAGE_SIZE] < 9 || p[OFF_PAGE_SIZE] > 16 || x.n_pages_after == 0 || vid_none(&x.id) ||
        !all_zeros(p + used, len - CHECKSUM_SIZE - used)) {
        return damaged(e, "a header field is out of range");
    }
    x.page_size = (uint32_t)1 << p[OFF_PAGE_SIZE];
    if (x.sql_len > used - HEAD_SIZE || (x.sql_len != 0 && x.part != 0)) {
        return damaged(e, "the length of its SQL text is invalid");
    }
    x.records = p + HEAD_SIZE + x.sql_len;
    x.records_len = used - HEAD_SIZE - x.sql_len;
    if (!records_valid(&x)) {
        return damaged(e, "a page in it is malformed");
    }
    split_off_time(&x);
    split_off_tokens(&x);
    split_off_locks(&x);
    split_off_rewrite(&x);
    *out = x;
    return DUST_OK;
}

int entry_record_apply(const struct entry_record *r, uint32_t page_size, uint8_t *page)
{
    switch (r->kind) {
    case ENTRY_IMAGE:
        if (r->len != page_size) {
            return DUST_CORRUPT;
        }
        memcpy(page, r->data, page_size);
        return DUST_OK;
    case ENTRY_DELTA:
        return delta_apply(page, page_size, r->data, r->len);
    case ENTRY_FRESH:
        if (delta_check(page_size, r->data, r->len) != DUST_OK) {
            return DUST_CORRUPT;
        }
        memset(page, 0, page_size);
        return delta_apply(page, page_size, r->data, r->len);
    }
    return DUST_CORRUPT;
}

/* ---- checking the id ---- */

int entry_check_begin(struct entry_check *c, const struct entry *part0, struct err *e)
{
    c->begun = false;
    if (part0->part != 0) {
        return err_set(e, DUST_MISUSE, "a transaction must start with chunk 0, not chunk %u", part0->part);
    }
    c->id = part0->id;
    c->parent = part0->parent;
    c->origin = part0->origin;
    c->origin_seq = part0->origin_seq;
    c->page_size = part0->page_size;
    c->n_pages_after = part0->n_pages_after;
    c->next_part = c->last_pgno = 0;
    c->last = false;
    c->begun = true;
    entry_id_begin(c->hash, &c->parent, c->origin, c->origin_seq, c->page_size, c->n_pages_after, part0->text_len);
    entry_id_add(c->hash, part0->sql, part0->text_len);
    return DUST_OK;
}

int entry_check_add(struct entry_check *c, const struct entry *entry, struct err *e)
{
    char hex[VID_HEX_SIZE];

    if (!c->begun || c->last || entry->part != c->next_part || !vid_equal(&entry->id, &c->id) ||
        !vid_equal(&entry->parent, &c->parent) || entry->origin != c->origin || entry->origin_seq != c->origin_seq ||
        entry->page_size != c->page_size || entry->n_pages_after != c->n_pages_after ||
        (entry->n_records != 0 && entry->first_pgno <= c->last_pgno)) {
        return err_set(e, DUST_CORRUPT, "chunk %u of transaction %s does not match the previous chunks", entry->part,
            vid_hex(&entry->id, hex));
    }
    entry_id_add(c->hash, entry->records, entry->records_len);
    if (entry->n_records != 0) {
        c->last_pgno = entry->last_pgno;
    }
    c->next_part++;
    c->last = entry->last;
    return DUST_OK;
}

int entry_check_end(struct entry_check *c, struct err *e)
{
    char hex[VID_HEX_SIZE];
    struct vid id;

    if (!c->begun || !c->last) {
        return err_set(e, DUST_CORRUPT, "the last chunk of a transaction is missing");
    }
    c->begun = false;
    entry_id_end(c->hash, &id);
    if (!vid_equal(&id, &c->id)) {
        return err_set(e, DUST_CORRUPT, "the pages of transaction %s do not match its id", vid_hex(&c->id, hex));
    }
    return DUST_OK;
}
