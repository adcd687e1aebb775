#include "tools/dust/run/files/chunks.h"

#include <string.h>

#include "tools/dust/run/files/packs.h"
#include "vfs/format/delta.h"

#define TRANSACTION_BYTES (4U << 20)
#define GARBAGE_BATCH 64U
#define CHAIN_ROWS_MAX 64U    /* a part of the format: a reader refuses more */
#define ROW_COST 512U         /* a further row slows a read as much as so many bytes */
#define DELTA_CHUNK_MIN 2048U /* a smaller chunk is always stored whole */
#define DELTA_ALIGNMENT 64U   /* of the lengths that delta_encode takes */
#define MISSES_MAX 8U

/* The columns of the table `chunk`. Format 1 lacks the last two, and format 2 the last. */
enum chunk_column { COLUMN_HASH, COLUMN_REFS, COLUMN_SIZE, COLUMN_DATA, COLUMN_PACK, COLUMN_BASE };

/* The rows that make up a chunk, the newest first. The last one is whole. */
struct chain {
    struct chunk_row rows[CHAIN_ROWS_MAX];
    unsigned n;
};

static struct chunk_row row_of(sqlite3_stmt *found)
{
    bool has_pack = sqlite3_column_count(found) > COLUMN_PACK;

    return (struct chunk_row){.pack = has_pack ? sqlite3_column_int64(found, COLUMN_PACK) : 0,
        .id = sqlite3_column_int64(found, COLUMN_DATA),
        .size = (size_t)sqlite3_column_int64(found, COLUMN_SIZE)};
}

/* Returns false if the column is missing, or holds no hash. */
static bool copy_hash(sqlite3_stmt *found, int column, uint8_t out[HASH_BYTES])
{
    const void *hash = column < sqlite3_column_count(found) ? sqlite3_column_blob(found, column) : NULL;

    if (hash == NULL || sqlite3_column_bytes(found, column) != HASH_BYTES) {
        return false;
    }
    memcpy(out, hash, HASH_BYTES);
    return true;
}

/* ---- reading ---- */

static bool fail_as_corrupt(struct sync *s)
{
    err_set(sync_error(s), DUST_CORRUPT, "%s lacks a part of a file. Drop it, and the files are stored again",
        sqlite3_db_filename(s->store.db, "main"));
    return false;
}

/* Lists the rows that a chunk is built from. Returns false if a row is missing or larger than `n` bytes, or if the
 * chain is too long. */
static bool find_chain(struct sync *s, const uint8_t *hash, size_t n, struct chain *chain)
{
    uint8_t next[HASH_BYTES];
    bool has_base = true;

    memcpy(next, hash, HASH_BYTES);
    for (chain->n = 0; has_base && chain->n < CHAIN_ROWS_MAX; chain->n++) {
        sqlite3_stmt *found = sql_query(&s->store, "SELECT * FROM chunk WHERE hash = ?", "b", next, sizeof next);

        if (found == NULL) {
            return false;
        }
        chain->rows[chain->n] = row_of(found);
        has_base = copy_hash(found, COLUMN_BASE, next);
        sqlite3_reset(found);
        if (chain->rows[chain->n].size > n) {
            return false;
        }
    }
    return !has_base;
}

bool chunks_read_row(struct sync *s, struct chunk_row row, uint8_t *out)
{
    if (row.pack != 0) {
        return packs_read(s, row, out);
    }
    return packs_try_read(s, row, out) || fail_as_corrupt(s);
}

typedef bool (*row_reader)(struct sync *s, struct chunk_row row, uint8_t *out);

/* Puts a chain's content together in `out`, and fills that up with zeros to `n` bytes. */
static bool read_chain(struct sync *s, const struct chain *chain, row_reader read_row, size_t n, uint8_t *out)
{
    const struct chunk_row *row = &chain->rows[chain->n - 1];

    if (!read_row(s, *row, out)) {
        return false;
    }
    memset(out + row->size, 0, n - row->size);
    while (row != chain->rows) {
        row--;
        if (!read_row(s, *row, s->deltas.delta) ||
            delta_apply(out, (uint32_t)n, s->deltas.delta, row->size) != DUST_OK) {
            return false;
        }
    }
    return true;
}

/* dust checks every page, so the hash is not computed again. */
bool chunks_read(struct sync *s, const uint8_t *hash, size_t n)
{
    struct chain chain;

    if (!find_chain(s, hash, n, &chain) || (chain.n == 1 && chain.rows[0].size != n)) {
        return fail_as_corrupt(s);
    }
    return read_chain(s, &chain, chunks_read_row, n, s->block) || fail_as_corrupt(s);
}

/* ---- making a delta ---- */

/* Returns how large a further delta on this chain may be, for a chunk of `n` bytes. */
static size_t room_in(const struct chain *chain, size_t n)
{
    size_t used = ROW_COST;
    unsigned n_packs = 1;

    for (unsigned i = 0; i + 1 < chain->n; i++) {
        used += ROW_COST + chain->rows[i].size;
        n_packs += chain->rows[i].pack != chain->rows[i + 1].pack;
    }

    /* Opening a pack takes far longer than reading a row, so all those of a chain have to stay open together. */
    if (chain->n == CHAIN_ROWS_MAX || n_packs >= PACK_READERS || used >= n) {
        return 0;
    }
    return n - used < n / 2 ? n - used : n / 2;
}

/* Reading a base is wasted on a file that is replaced as a whole. So after many misses in a row, only a sample of its
 * chunks is tried, until one of them is similar. */
static bool is_worth_trying(const struct sync *s, const struct chunk *chunk)
{
    if (chunk->former_hash == NULL || chunk->n < DELTA_CHUNK_MIN) {
        return false;
    }
    return chunk->n_new_in_a_row < MISSES_MAX || chunk->n_new_in_a_row % MISSES_MAX == 0 || s->deltas.was_similar;
}

/* Puts the content of a chunk's base into `base`, filled up to `padded` bytes. It may be there already. */
static bool load_base(
    struct sync *s, const struct chunk *chunk, const struct chain *chain, size_t padded, struct known_chunk *base)
{
    size_t n = base->n;

    base->n = 0;
    if (n == 0 || n > padded || memcmp(base->hash, chunk->former_hash, HASH_BYTES) != 0) {
        return read_chain(s, chain, packs_try_read, padded, base->bytes);
    }
    memset(base->bytes + n, 0, padded - n);
    return true;
}

/* Encodes the chunk's delta from the one that it replaces into s->deltas.delta. Returns its size, or 0 if the chunk is
 * to be stored whole. */
static size_t make_delta(struct sync *s, const struct chunk *chunk, const struct chain *chain)
{
    size_t padded = (chunk->n + DELTA_ALIGNMENT - 1) / DELTA_ALIGNMENT * DELTA_ALIGNMENT;
    size_t room = room_in(chain, chunk->n), size;
    const uint8_t *bytes = chunk->bytes;
    struct deltas *d = &s->deltas;
    struct known_chunk *base = &d->recent[chunk->n >= SMALLEST_CUT];

    if (room == 0 || !load_base(s, chunk, chain, padded, base)) {
        return 0;
    }

    /* Only the last chunk of a file can have an odd length. */
    if (padded != chunk->n) {
        memcpy(d->padded, bytes, chunk->n);
        memset(d->padded + chunk->n, 0, padded - chunk->n);
        bytes = d->padded;
    }
    size = delta_encode(base->bytes, bytes, (uint32_t)padded, d->delta);
    d->was_similar = size <= chunk->n / 2;
    if (size > room || delta_apply(base->bytes, (uint32_t)chunk->n, d->delta, size) != DUST_OK) {
        return 0;
    }
    memcpy(base->hash, chunk->hash, HASH_BYTES);
    base->n = chunk->n;
    return size;
}

/* ---- adding ---- */

/* Decides whether a new chunk goes into the index instead of a pack. A small change stays in the index, where it takes
 * no commit of its own, and leaves the open pack out of the next snapshot. */
static bool belongs_in_index(const struct sync *s, size_t n)
{
    int64_t unit = packs_smallest_bytes();

    return s->packs.recent_bytes + (int64_t)n <= unit / 8 && s->packs.unpacked_bytes + (int64_t)n <= unit / 2;
}

static void put_in_index(struct sync *s, const uint8_t *hash, const uint8_t *bytes, size_t n)
{
    sql_begin_write(&s->store);
    sql_run(&s->store, "INSERT INTO chunk_data(bytes) VALUES(?)", "b", bytes, n);
    sql_run(&s->store, "INSERT INTO chunk(hash, refs, size, data) VALUES(?, 0, ?, last_insert_rowid())", "bi", hash,
        (size_t)HASH_BYTES, (int64_t)n);
    s->packs.unpacked_bytes += (int64_t)n;
}

static void put_in_pack(struct sync *s, const uint8_t *hash, const uint8_t *bytes, size_t n)
{
    int64_t row = packs_append(s, bytes, n);

    sql_run(&s->store, "INSERT INTO chunk(hash, refs, size, data, pack) VALUES(?, 0, ?, ?, ?)", "biii", hash,
        (size_t)HASH_BYTES, (int64_t)n, row, s->packs.writer.id);
}

/* It may commit before it adds the row, but not afterwards. A row that will last would be moved out of the index anyway. */
static void put_row(struct sync *s, const uint8_t *hash, const uint8_t *bytes, size_t n, bool will_last)
{
    if ((will_last || !belongs_in_index(s, n)) && packs_prepare(s)) {
        put_in_pack(s, hash, bytes, n);
    } else {
        put_in_index(s, hash, bytes, n);
    }
    s->packs.recent_bytes += (int64_t)n;
    s->uncommitted_bytes += n;
}

void chunks_count_reference(struct sync *s, const uint8_t *hash, int64_t step)
{
    sql_run(&s->store, "UPDATE chunk SET refs = refs + ? WHERE hash = ?", "ib", step, hash, (size_t)HASH_BYTES);

    /* The chunk has been rolled back or collected since the file was read. */
    if (step > 0 && sqlite3_changes(s->store.db) != 1) {
        err_set(sync_error(s), DUST_AGAIN, "a part of a file has to be stored again");
    }
}

/* Adds a chunk that replaces the one of this chain: as a delta, or else whole, which ends the chain. */
static void put_successor(struct sync *s, const struct chunk *chunk, const struct chain *chain)
{
    size_t delta_bytes = make_delta(s, chunk, chain);
    bool has_lasted = chunk->n == BLOCK_BYTES && chain->n > 1 && chain->rows[chain->n / 2].pack != 0;

    if (delta_bytes == 0) {
        put_row(s, chunk->hash, chunk->bytes, chunk->n, has_lasted || chunk->is_appended);
        s->packs.n_ended_chains += has_lasted;
        return;
    }
    put_row(s, chunk->hash, s->deltas.delta, delta_bytes, false);
    sql_run(&s->store, "UPDATE chunk SET base = ? WHERE hash = ?", "bb", chunk->former_hash, (size_t)HASH_BYTES,
        chunk->hash, (size_t)HASH_BYTES);
    chunks_count_reference(s, chunk->former_hash, 1);
}

/* Adds a chunk to the index or to the open pack, unless the store has it already. It has no references until an entry
 * names it. */
void chunks_put(struct sync *s, const struct chunk *chunk)
{
    bool has_base = false;
    struct chain chain;

    if (sql_run(&s->store, "SELECT 1 FROM chunk WHERE hash = ?", "b", chunk->hash, (size_t)HASH_BYTES)) {
        return;
    }
    if (is_worth_trying(s, chunk)) {
        sql_begin_write(&s->store); /* one transaction for all the reads */
        has_base = find_chain(s, chunk->former_hash, chunk->n, &chain);
    }
    if (has_base) {
        put_successor(s, chunk, &chain);
    } else {
        put_row(s, chunk->hash, chunk->bytes, chunk->n, chunk->is_appended);
    }

    /* Chunks are committed ahead of their entries, so that no transaction grows large. */
    if (s->uncommitted_bytes >= TRANSACTION_BYTES) {
        s->uncommitted_bytes = 0;
        s->n_commits += sql_end(&s->store);
    }
}

/* ---- deleting ---- */

void chunks_release_row(struct sync *s, struct chunk_row row)
{
    if (row.pack == 0) {
        sql_run(&s->store, "DELETE FROM chunk_data WHERE id = ?", "i", row.id);
    } else {
        sql_run(
            &s->store, "UPDATE pack SET live_bytes = live_bytes - ? WHERE id = ?", "ii", (int64_t)row.size, row.pack);
    }
}

#define GARBAGE "FROM chunk WHERE refs = 0 AND size <= ? ORDER BY size LIMIT 1"

/* Deletes one chunk without references, after which its base may have none. Returns false if there is none. */
static bool delete_unused(struct sync *s, int64_t largest)
{
    sqlite3_stmt *found = sql_query(&s->store, "SELECT * " GARBAGE, "i", largest);
    uint8_t base[HASH_BYTES];
    struct chunk_row row;
    bool has_base;

    if (found == NULL) {
        return false;
    }
    row = row_of(found);
    has_base = copy_hash(found, COLUMN_BASE, base);
    sql_run(&s->store, "DELETE FROM chunk WHERE hash = ?", "b", sqlite3_column_blob(found, COLUMN_HASH),
        (size_t)sqlite3_column_bytes(found, COLUMN_HASH));
    sqlite3_reset(found);
    if (sqlite3_changes(s->store.db) != 1) { /* or its base would be released again and again */
        return fail_as_corrupt(s);
    }
    chunks_release_row(s, row);
    if (has_base) {
        chunks_count_reference(s, base, -1);
    }
    return true;
}

bool chunks_collect_garbage(struct sync *s, bool keeps_blocks)
{
    /* The blocks of a large file that is still being read have no references yet, and must stay. */
    int64_t largest = keeps_blocks ? BLOCK_BYTES - 1 : BLOCK_BYTES;
    unsigned n = 0;

    if (!sql_run(&s->store, "SELECT 1 " GARBAGE, "i", largest)) {
        return false;
    }
    sql_begin_write(&s->store);
    while (n < GARBAGE_BATCH && delete_unused(s, largest)) {
        n++;
    }
    return n == GARBAGE_BATCH;
}
