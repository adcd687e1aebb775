#include "tools/dust/run/files/store.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/file_uri.h"
#include "tools/dust/common/member_file.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/chunks.h"
#include "tools/dust/run/files/packs.h"
#include "tools/dust/run/files/skipped.h"
#include "vfs/paths/pack_files.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/clock.h"

#define HEAD_START_MS 1000U
#define OTHERS_START_MS 10000U
#define BUSY_MS 2000
#define TOMBSTONE_VERSIONS 10000 /* a member that is further behind compares all entries */

/* README.md explains the tables. A chunk's count is apart from its bytes, because SQLite rewrites a whole row. */
static const char schema[] =
    "CREATE TABLE state(id, seq, pruned_seq, epoch, holder, token, entries, files, bytes, names, exclusions, format);"
    "INSERT INTO state VALUES(random(), 0, 0, 1, 0, 0, 0, 0, 0, '', '', 3);"
    "CREATE TABLE seeded(name PRIMARY KEY) WITHOUT ROWID;"
    "CREATE TABLE entry(path BLOB PRIMARY KEY, seq, " ENTRY_COLUMNS ");"
    "CREATE INDEX entry_by_seq ON entry(seq);"
    "CREATE INDEX tombstone ON entry(seq) WHERE mode = 0;"
    "CREATE TABLE chunk(hash BLOB PRIMARY KEY, refs, size, data, pack NOT NULL DEFAULT 0, base) WITHOUT ROWID;"
    "CREATE INDEX chunk_by_pack ON chunk(pack, data);"
    "CREATE INDEX garbage ON chunk(size) WHERE refs = 0;"
    "CREATE TABLE chunk_data(id INTEGER PRIMARY KEY, bytes BLOB);"
    "CREATE TABLE pack(id INTEGER PRIMARY KEY, is_sealed, bytes, live_bytes);"
    "CREATE TABLE unstored(path BLOB PRIMARY KEY, full_path, member, token);"
    "CREATE TABLE member(id INTEGER PRIMARY KEY, names, exclusions, epoch, digest, files, is_chosen DEFAULT 0,"
    " problem DEFAULT '', set_aside DEFAULT '');";

/* These bring a store that an earlier release has made to the same schema. */
static const char add_packs[] = "ALTER TABLE chunk ADD COLUMN pack NOT NULL DEFAULT 0;"
                                "CREATE INDEX chunk_by_pack ON chunk(pack, data);"
                                "CREATE TABLE pack(id INTEGER PRIMARY KEY, is_sealed, bytes, live_bytes);"
                                "UPDATE state SET format = 2;";

static const char add_deltas[] = "ALTER TABLE chunk ADD COLUMN base; UPDATE state SET format = 3;";

static struct dfile *file_of(struct sql *part)
{
    sqlite3_file *file = NULL;

    sqlite3_file_control(part->db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&file);
    return member_api->file_of(file);
}

bool sync_store_has_tables(struct sql *store)
{
    return sql_run(store, "SELECT 1 FROM sqlite_master WHERE name = 'state'", "");
}

void sync_store_create_tables(struct sync *s)
{
    if (!sync_store_has_tables(&s->store)) {
        sql_begin_write(&s->store);

        /* Look again under the write lock, because another member may have been first. */
        sql_script(&s->store, sync_store_has_tables(&s->store) ? "" : schema);
    }
    if (!sql_run(&s->store, "SELECT 1 FROM sqlite_master WHERE name = 'skipped'", "")) {
        sql_begin_write(&s->store);
        sql_script(&s->store, SKIPPED_STORE_TABLE);
    }
    sql_end(&s->store);
}

/* Returns whether an empty store may be created now, and otherwise fails with DUST_AGAIN. A member that has a saved
 * store imports it when its `dust run` begins to wait for the lock. An empty one would block that. */
static bool may_create(struct sync *s)
{
    uint64_t now_ms = clock_ms();
    bool is_alone = false;
    struct sql first;
    char awaited[ERR_TEXT_MAX / 2] = "another member";
    sqlite3_stmt *row;

    if (s->unopened_ms == 0) {
        s->unopened_ms = s->unready_ms = now_ms;
    }
    if (sql_open(&first, s->settings->first, SQLITE_OPEN_READWRITE, "dust", &s->error)) {
        is_alone = sql_run(&first, "SELECT count(*) = 1 FROM temp.dust_members", "");

        /* While any database is being imported, the store may be next, so the wait starts again. */
        if (sql_run(&first, "SELECT 1 FROM temp.dust_all_databases WHERE state = 'importing'", "")) {
            s->unopened_ms = s->unready_ms = now_ms;
        }
        row = sql_query(&first,
            "SELECT id, address FROM temp.dust_members WHERE id NOT IN (SELECT member FROM temp.dust_programs) "
            "ORDER BY is_self",
            "");
        if (row != NULL) {
            s->unready_ms = now_ms;
            snprintf(awaited, sizeof awaited, "member %s at %s", sql_text(row, 0), sql_text(row, 1));
        }
        sqlite3_reset(row);
        sql_close(&first);
    }

    /* Wait until every member has had a program for a moment, but not for ever, because some members never run one. */
    if (!is_alone && now_ms - s->unready_ms < HEAD_START_MS && now_ms - s->unopened_ms < OTHERS_START_MS) {
        err_set(sync_error(s), DUST_AGAIN,
            "%s is still starting, and may bring them from a backup. This wait ends by itself", awaited);
    }
    return sync_ok(s);
}

bool sync_store_set_part_aside(const char *path, char to[PATH_MAX])
{
    char unnamed[PATH_MAX];
    unsigned n = 0;

    if (to == NULL) {
        to = unnamed;
    }
    do {
        snprintf(to, PATH_MAX, "%s" DROPPED_SUFFIX "0.%u", path, ++n);
    } while (access(to, F_OK) == 0);
    return rename(path, to) == 0;
}

static int set_pack_aside(const char *pack, void *unused)
{
    (void)unused;
    if (!names_is_member(pack)) {
        sync_store_set_part_aside(pack, NULL);
    }
    return 0;
}

/* Sets aside a plain store that a former cluster has left, with its packs, so that it is not imported over newer
 * files. */
bool sync_store_discard_leftover(const char *path)
{
    struct err e = {.code = DUST_OK};
    char to[PATH_MAX];
    struct sql store;
    bool is_leftover;

    if (!names_is_plain_database(path) || !sql_open(&store, path, SQLITE_OPEN_READONLY, "unix", &e)) {
        return false;
    }

    /* A saved store, which is meant to be imported, has had its holder cleared (export.c). */
    is_leftover = sql_run(&store, "SELECT holder != 0 FROM state", "");
    sql_close(&store);
    if (!is_leftover) {
        return false;
    }
    pack_files_visit(path, set_pack_aside, NULL);
    if (sync_store_set_part_aside(path, to)) {
        log_notice("%s is left over from a former cluster, and the files may be newer. It is now %s. You can delete "
                   "that, and all other files named " FILE_STORE_PREFIX "*" DROPPED_SUFFIX "0.*",
            path, to);
    }
    return true;
}

bool sync_open_in_member(
    const struct sync_settings *settings, const char *path, int flags, struct sql *out, struct err *e)
{
    char *uri = file_uri_in_member(path, settings->first, "&statements=off");
    bool is_open;

    if (uri == NULL) {
        *out = (struct sql){.error = e};
        err_set(e, DUST_NOMEM, "out of memory");
        return false;
    }
    is_open = sql_open(out, uri, flags | SQLITE_OPEN_URI, "dust", e);
    sqlite3_free(uri);
    return is_open;
}

bool sync_store_open_part(struct sync *s, const char *path, int flags, struct sql *out, struct err *e)
{
    bool was_removed;

    if (!sync_open_in_member(s->settings, path, flags, out, e)) {
        return false;
    }
    if (file_of(out) == NULL) {
        err_set(e, DUST_AGAIN, "%s cannot be opened as a database of the member", path);
        return false;
    }
    sync_store_fence_part(out, 0);
    sqlite3_busy_timeout(out->db, BUSY_MS);

    /* A removed member cannot take the lock. It writes out the files that it has, for `dust leave`. */
    was_removed = sql_run(out, "SELECT dust_status('removed')", "") != 0;
    return sql_script(out, was_removed ? "PRAGMA dust_consistency = stale" : "PRAGMA dust_consistency = local") &&
           sql_script(out, "PRAGMA secure_delete = OFF; PRAGMA temp_store = MEMORY");
}

void sync_store_fence_part(struct sql *part, uint64_t token)
{
    member_api->set_token(file_of(part), token);
}

/* Opens the store through the member, creates it and its tables if need be, and imports the packs that came with a
 * backup. */
bool sync_store_open(struct sync *s)
{
    int flags = SQLITE_OPEN_READWRITE | (s->settings->names[0] != '\0' ? SQLITE_OPEN_CREATE : 0);
    char path[PATH_MAX];

    sync_store_discard_leftover(sync_store_path(s->settings, path));
    if (access(path, F_OK) != 0 && !names_is_member(path) && !may_create(s)) {
        return false;
    }
    if (!sync_store_open_part(s, path, flags, &s->store, &s->error)) {
        return false;
    }
    sync_store_create_tables(s);
    s->member = sql_run(&s->store, "SELECT dust_id()", "");
    if (sync_store_read_state(s)) {
        packs_import_saved(s);
    }
    return sync_ok(s);
}

void sync_store_close(struct sync *s)
{
    packs_close(s);
    sql_close(&s->store);
}

void sync_store_set_token(struct sync *s, uint64_t token)
{
    sync_store_fence_part(&s->store, token);
}

bool sync_store_was_dropped(struct sync *s)
{
    return member_api->has_left(file_of(&s->store));
}

/* Copies the store's row of state into s->stored, and notes which directories are seeded. It fails for a format that is
 * too new. */
bool sync_store_read_state(struct sync *s)
{
    struct store_state *to = &s->stored;
    int64_t *const numbers[] = {&to->id, &to->seq, &to->pruned_seq, &to->epoch, &to->holder, &to->token, &to->n_entries,
        &to->n_files, &to->bytes};
    sqlite3_stmt *row = sql_query(&s->store, "SELECT * FROM state WHERE format <= ?", "i", (int64_t)DELTAS_FORMAT);
    int i = 0;

    if (row == NULL) {
        err_set(sync_error(s), DUST_VERSION, "the files were stored by a newer version of dust. Upgrade this member");
        return false;
    }
    for (; i < (int)(sizeof numbers / sizeof numbers[0]); i++) {
        *numbers[i] = sqlite3_column_int64(row, i);
    }
    snprintf(to->names, sizeof to->names, "%s", sql_text(row, i));
    snprintf(to->exclusions, sizeof to->exclusions, "%s", sql_text(row, i + 1));
    to->format = sqlite3_column_int64(row, i + 2);
    for (struct sync_directory *d = s->directories; d < s->directories + s->n_directories; d++) {
        d->is_seeded = sql_run(&s->store, "SELECT 1 FROM seeded WHERE name = ?", "t", d->name);
    }
    sqlite3_reset(row);
    return sync_ok(s);
}

struct file_entry sync_store_get(struct sync *s, const char *key)
{
    sqlite3_stmt *row = sql_query(&s->store, "SELECT " ENTRY_COLUMNS " FROM entry WHERE path = ?", "k", key);
    struct file_entry e = file_entry_from_row(s, row);

    sqlite3_reset(row);
    return e;
}

/* ---- writing ---- */

void sync_store_upgrade(struct sync *s)
{
    if (s->stored.format == DELTAS_FORMAT) {
        return;
    }
    sql_begin_write(&s->store);
    sync_store_read_state(s);
    if (s->stored.format < PACKS_FORMAT) {
        sql_script(&s->store, add_packs);
    }
    if (s->stored.format < DELTAS_FORMAT) {
        sql_script(&s->store, add_deltas);
    }
    if (sql_end(&s->store)) {
        sync_store_read_state(s);
    }
}

void sync_store_begin_version(struct sync *s)
{
    sql_begin_write(&s->store);
    if (sync_store_read_state(s) && s->stored.token != s->local.token) {
        /* The store can show a later holder before `dust run` has heard that its lock is lost. */
        bool is_superseded = s->local.token != 0 && s->stored.token > s->local.token;

        err_set(&s->error, DUST_MOVED, "%s",
            is_superseded ? SYNC_LOCK_LOST
                          : "another member has files, and this one had none. They are compared again");
    }
    s->stored.seq++;
}

/* Adds `step` to the references of the chunks of `e` that `other` does not have in the same place, and counts `e`
 * likewise in the store's totals. */
static void count_references(struct sync *s, const struct file_entry *e, const struct file_entry *other, int64_t step)
{
    for (size_t i = 0; i < file_entry_n_chunks(e); i++) {
        const uint8_t *hash = e->content + i * HASH_BYTES;

        if (i < file_entry_n_chunks(other) && memcmp(hash, other->content + i * HASH_BYTES, HASH_BYTES) == 0) {
            continue;
        }
        chunks_count_reference(s, hash, step);
    }
    s->stored.n_entries += step * (e->mode != 0);
    s->stored.n_files += step * (e->mode != 0 && !S_ISDIR(e->mode));
    s->stored.bytes += step * e->size;
}

void sync_store_put(struct sync *s, const char *key, const struct file_entry *e)
{
    struct file_entry before = sync_store_get(s, key);

    if (!file_entry_is_equal(&before, e)) {
        count_references(s, e, &before, 1);
        count_references(s, &before, e, -1);

        /* SQLite updates a row of the same size in place, so the log gets only the hashes that have changed. */
        sql_run(&s->store,
            "INSERT INTO entry VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8) "
            "ON CONFLICT(path) DO UPDATE SET (seq, " ENTRY_COLUMNS ") = (?2, ?3, ?4, ?5, ?6, ?7, ?8)",
            "ki" ENTRY_TYPES, key, s->stored.seq, ENTRY_VALUES(e));

        /* The path has new content, so an earlier holder's failure to store it no longer matters. */
        sql_run(&s->store, "DELETE FROM unstored WHERE path = ? AND token != ?", "ki", key, s->local.token);
        sql_run(&s->store, "DELETE FROM skipped WHERE path = ? AND token NOT IN (0, ?)", "ki", key, s->local.token);
    }
    file_entry_clear(&before);
}

bool sync_store_commit_version(struct sync *s)
{
    const struct store_state *now = &s->stored;

    if (now->n_entries > SYNC_ENTRIES_MAX) {
        err_set(sync_error(s), DUST_TOOBIG, TOO_MANY_FILES, SYNC_ENTRIES_MAX);
    }
    sql_run(&s->store, "UPDATE state SET seq = ?, entries = ?, files = ?, bytes = ?", "iiii", now->seq, now->n_entries,
        now->n_files, now->bytes);
    s->uncommitted_bytes = 0;
    s->packs.recent_bytes = 0;
    return sql_end(&s->store);
}

#define BATCH 64
#define SOME_TOMBSTONES "FROM entry INDEXED BY tombstone WHERE mode = 0 AND seq <= ? LIMIT 64"

/* Deletes one batch of chunks without references, and one of old tombstones, in a short transaction. */
bool sync_store_collect_garbage(struct sync *s, bool keeps_blocks)
{
    int64_t old = s->stored.seq - TOMBSTONE_VERSIONS;
    bool has_tombstones = sql_run(&s->store, "SELECT 1 " SOME_TOMBSTONES, "i", old);
    bool has_more = chunks_collect_garbage(s, keeps_blocks);

    if (has_tombstones) {
        sql_begin_write(&s->store);
        sql_run(&s->store, "DELETE FROM entry WHERE rowid IN (SELECT rowid " SOME_TOMBSTONES ")", "i", old);
        has_more = has_more || sqlite3_changes(s->store.db) == BATCH;

        /* A member that is further behind than this can no longer learn of deletions from the tombstones. */
        sql_run(&s->store, "UPDATE state SET pruned_seq = ?", "i", old);
    }
    return sql_end(&s->store) && has_more;
}
