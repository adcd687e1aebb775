#include "tools/dust/run/files/compaction.h"

#include <stdio.h>
#include <string.h>
#include <sys/statvfs.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/run/files/chunks.h"
#include "tools/dust/run/files/packs.h"
#include "tools/dust/run/files/store.h"
#include "vfs/util/clock.h"

#define STEP_BYTES (1 << 20)
#define STEP_CHUNKS 500
#define INDEX_CHUNKS_MAX 4000 /* more are moved, however small they are */
#define GARBAGE_PERCENT 15    /* of the live bytes, that all packs together may have */
#define EDITS_PACKS 4
#define RETRY_MS 10000U
#define MEGABYTE 1000000

/* ---- choosing ---- */

static int64_t index_bytes(struct sync *s)
{
    int64_t n_pages = sql_run(&s->store, "PRAGMA page_count", "");

    return n_pages * sql_run(&s->store, "PRAGMA page_size", "");
}

static int64_t unused_index_bytes(struct sync *s)
{
    int64_t n_pages = sql_run(&s->store, "PRAGMA freelist_count", "");

    return n_pages * sql_run(&s->store, "PRAGMA page_size", "");
}

/* Returns whether enough chunks have gathered in the index to move them into a pack. It also sets the count by which
 * chunks.c limits them. */
static bool index_has_many_chunks(struct sync *s)
{
    sqlite3_stmt *row =
        sql_query(&s->store, "SELECT sum(size), count(*) FROM (SELECT size FROM chunk WHERE pack = 0 LIMIT ?)", "i",
            (int64_t)INDEX_CHUNKS_MAX);
    bool has_many;

    if (row == NULL) {
        return false;
    }
    s->packs.unpacked_bytes = sqlite3_column_int64(row, 0);
    has_many = sqlite3_column_int64(row, 1) == INDEX_CHUNKS_MAX;
    sqlite3_reset(row);
    return has_many || s->packs.unpacked_bytes > packs_smallest_bytes() / 4;
}

/* Fails unless the disk has room for a second copy of the index's data. The index does not shrink before its last chunk
 * has gone. */
static bool has_room_to_empty_index(struct sync *s)
{
    const char *path = sqlite3_db_filename(s->store.db, "main");
    int64_t needed = (index_bytes(s) - unused_index_bytes(s)) / 4 * 5;
    struct statvfs disk;

    if (statvfs(path, &disk) == 0 && (int64_t)(disk.f_bavail * disk.f_frsize) < needed) {
        err_set(sync_error(s), DUST_FULL, "moving the files from %s into packs needs %lld MB of free space for a while",
            path, (long long)(needed / MEGABYTE));
    }
    return sync_ok(s);
}

/* The garbage that any store may have. Half a pack keeps a small one from being rewritten all the time. A file that is edited in
 * place gets more, because what is left in its packs soon becomes garbage too, and moving that would be wasted. */
static int64_t allowed_garbage(const struct sync *s)
{
    int64_t for_edits = s->packs.n_ended_chains * 2 * BLOCK_BYTES, most = EDITS_PACKS * packs_smallest_bytes();

    return packs_smallest_bytes() / 2 + (for_edits < most ? for_edits : most);
}

/* Returns 0 if the packs have little garbage. */
static int64_t find_worst_pack(struct sync *s)
{
    if (!sql_run(&s->store, "SELECT sum(bytes - live_bytes) > sum(live_bytes) * ? / 100 + ? FROM pack", "ii",
            (int64_t)GARBAGE_PERCENT, allowed_garbage(s))) {
        return 0;
    }
    return sql_run(&s->store, "SELECT id FROM pack WHERE bytes > 0 ORDER BY 1.0 * live_bytes / bytes LIMIT 1", "");
}

/* Chooses the index or a pack to be emptied next. Returns false if none needs that. */
static bool choose_source(struct sync *s, struct compaction *c)
{
    if (index_has_many_chunks(s)) {
        c->source = 0;
        return has_room_to_empty_index(s);
    }
    c->source = find_worst_pack(s);
    if (c->source == 0) {
        return false;
    }

    /* The source may be the open pack. Sealing it sends its chunks to a new one. */
    packs_seal(s, c->source);
    return sql_end(&s->store);
}

/* ---- the steps ---- */

/* Moves one chunk from the source to the open pack. Returns its size, or 0 if the source has none left. */
static size_t move_chunk(struct sync *s, int64_t source)
{
    sqlite3_stmt *row =
        sql_query(&s->store, "SELECT hash, size, data FROM chunk WHERE pack = ? ORDER BY data LIMIT 1", "i", source);
    uint8_t hash[HASH_BYTES];
    struct chunk_row former = {.pack = source};
    int64_t new_row;

    if (row == NULL) {
        return 0;
    }
    former.size = (size_t)sqlite3_column_int64(row, 1);
    former.id = sqlite3_column_int64(row, 2);
    if (sqlite3_column_bytes(row, 0) == HASH_BYTES && former.size <= BLOCK_BYTES) {
        memcpy(hash, sqlite3_column_blob(row, 0), HASH_BYTES);
    } else {
        err_set(sync_error(s), DUST_CORRUPT, "the store's list of chunks is corrupt");
    }
    sqlite3_reset(row);
    if (sync_ok(s) && !packs_prepare(s)) {
        err_set(sync_error(s), DUST_AGAIN, "no pack can be created");
    }
    if (!sync_ok(s) || !chunks_read_row(s, former, s->block)) {
        return 0;
    }
    new_row = packs_append(s, s->block, former.size);
    sql_run(&s->store, "UPDATE chunk SET pack = ?, data = ? WHERE hash = ?", "iib", s->packs.writer.id, new_row, hash,
        (size_t)HASH_BYTES);
    chunks_release_row(s, former);
    return former.size;
}

/* Moves a limited number of chunks, and commits. Returns whether the source may have more. */
static bool move_some(struct sync *s, int64_t source)
{
    size_t moved_bytes = 0, n = 1;

    for (unsigned i = 0; i < STEP_CHUNKS && moved_bytes < STEP_BYTES && n != 0; i++) {
        n = move_chunk(s, source);
        moved_bytes += n;
    }
    return sql_end(&s->store) && n != 0;
}

/* Drops one sealed pack that has no chunk left. Returns whether there was one. */
static bool drop_empty_pack(struct sync *s)
{
    /* chunk.pack has no type, so SQLite can search its index only for a value without an affinity. The + makes it one. */
    int64_t id = sql_run(&s->store,
        "SELECT id FROM pack WHERE is_sealed AND NOT EXISTS (SELECT 1 FROM chunk WHERE chunk.pack = +pack.id)", "");
    char path[PATH_MAX], name[PATH_MAX] = "";
    sqlite3_stmt *row;

    if (id == 0) {
        return false;
    }
    packs_close_readers(s);
    row = sql_query(&s->store, "SELECT name FROM temp.dust_all_databases WHERE path = ?", "t", packs_path(s, id, path));
    if (row != NULL) {
        snprintf(name, sizeof name, "%s", sql_text(row, 0));
        sqlite3_reset(row);
        sync_store_set_token(s, 0); /* or the drop would wait for this thread to store the program's files */
        sql_run(&s->store, "SELECT dust_drop(?)", "t", name);
        sync_store_set_token(s, (uint64_t)s->local.token);
    }

    /* The row goes last, so that the next holder finishes an interrupted drop. */
    sql_run(&s->store, "DELETE FROM pack WHERE id = ?", "i", id);
    return true;
}

static void shrink_index(struct sync *s)
{
    int64_t unused = unused_index_bytes(s);

    if (unused > packs_smallest_bytes() && unused > index_bytes(s) / 2) {
        sql_script(&s->store, "VACUUM");
    }
}

/* Does the most pressing piece of work: a move that is under way, a drop, or the choice of the next move.
 * Returns whether there may be more. */
static bool take_step(struct sync *s, struct compaction *c)
{
    if (c->is_moving) {
        c->is_moving = move_some(s, c->source);
        return true;
    }
    if (drop_empty_pack(s)) {
        return true;
    }
    c->is_moving = choose_source(s, c);
    if (!c->is_moving) {
        shrink_index(s);
    }
    return c->is_moving;
}

/* Does and commits one short step of compaction. After a failure, it puts the work off for RETRY_MS. */
bool compaction_step(struct sync *s, struct compaction *c)
{
    bool has_more;

    if (!sync_ok(s) || clock_ms() < c->next_try_ms) {
        return false;
    }
    has_more = take_step(s, c);
    if (sql_end(&s->store)) {
        return has_more;
    }

    /* An election fails a step too, so only a second failure in a row is worth a line. DUST_CLOSED is no
     * failure: the lock was released. */
    if (!c->has_warned && s->error.code != DUST_CLOSED && c->next_try_ms != 0 &&
        clock_ms() < c->next_try_ms + RETRY_MS) {
        c->has_warned = true;
        log_warning("the store of the files cannot give space back, or keep snapshots small: %s", s->error.text);
    }

    /* The program's commits do not depend on compaction, so the holder must not see this failure. */
    s->error.code = DUST_OK;
    c->is_moving = false;
    c->next_try_ms = clock_ms() + RETRY_MS;
    return false;
}
