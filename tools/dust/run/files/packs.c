#include "tools/dust/run/files/packs.h"

#include <assert.h>
#include <poll.h>
#include <sodium.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/store.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/clock.h"

#define SMALLEST_BYTES (8 << 20)
#define LARGEST_FACTOR 32 /* of the smallest size */
#define UPLOAD_FACTOR 8   /* likewise, for the packs of a large file */
#define PACKS_IN_A_STORE 128
#define ROW_PAGES_MAX 4 /* that a new row adds besides those that it fills */
#define TEXT_OF(word) #word
#define DIGITS_OF(macro) TEXT_OF(macro)
#define SIZE_VARIABLE "LIBDUST_PACK_BYTES"
#define ARRIVAL_MS 2000U
#define LOOK_MS 20
#define RETRY_MS 10000U

int64_t packs_smallest_bytes(void)
{
    const char *text = getenv(SIZE_VARIABLE);
    int64_t bytes = text != NULL ? strtoll(text, NULL, 10) : 0;

    return bytes > 0 && bytes < SMALLEST_BYTES ? bytes : SMALLEST_BYTES;
}

const char *packs_path(struct sync *s, int64_t id, char out[PATH_MAX])
{
    return file_pack_path(sqlite3_db_filename(s->store.db, "main"), id, out);
}

static bool is_saved(const struct sync *s)
{
    return s->settings->first[0] == '\0';
}

static void close_pack(struct pack *pack)
{
    sql_close(&pack->sql);
    pack->id = 0;
}

/* Opens a pack: as a plain file if the store is a saved one, and otherwise through the member. `pack` is closed after a
 * failure. */
static bool open_pack(struct sync *s, int64_t id, int flags, struct err *e, struct pack *pack)
{
    char path[PATH_MAX];

    packs_path(s, id, path);
    if (is_saved(s)) {
        sql_open(&pack->sql, path, SQLITE_OPEN_READONLY | SQLITE_OPEN_NOFOLLOW, "unix", e);
    } else {
        sync_store_open_part(s, path, flags, &pack->sql, e);
    }
    pack->id = id;
    if (e->code != DUST_OK) {
        close_pack(pack);
    }
    return e->code == DUST_OK;
}

/* ---- reading ---- */

/* Returns a connection to the pack, or NULL. It replaces the oldest reader if it has to open one. A reader's failures
 * go to `read_error`, because the read is repeated. */
static struct pack *find_reader(struct sync *s, int64_t id)
{
    struct packs *p = &s->packs;
    struct pack *reader;

    for (reader = p->readers; reader < p->readers + PACK_READERS; reader++) {
        if (reader->id == id) {
            return reader;
        }
    }
    reader = &p->readers[p->n_opened++ % PACK_READERS];
    close_pack(reader);
    if (!open_pack(s, id, SQLITE_OPEN_READWRITE, &p->read_error, reader)) {
        return NULL;
    }

    /* Few pages are read twice, and each reader has a cache of its own. */
    sql_script(&reader->sql, "PRAGMA cache_size = -512");
    return reader;
}

/* Returns false unless the row exists, and has the expected size. */
static bool read_row(struct sql *pack, struct chunk_row row, uint8_t *out)
{
    sqlite3_stmt *found = sql_query(pack, "SELECT bytes FROM chunk_data WHERE id = ?", "i", row.id);
    const void *bytes = found != NULL ? sqlite3_column_blob(found, 0) : NULL;
    bool is_whole = bytes != NULL && (size_t)sqlite3_column_bytes(found, 0) == row.size;

    if (is_whole) {
        memcpy(out, bytes, row.size);
    }
    sqlite3_reset(found);
    return is_whole;
}

bool packs_try_read(struct sync *s, struct chunk_row row, uint8_t *out)
{
    struct pack *reader;

    s->packs.read_error = (struct err){.code = DUST_OK};
    if (row.pack == 0) {
        return read_row(&s->store, row, out);
    }
    if (row.pack == s->packs.writer.id) { /* only this connection sees the rows of its transaction */
        return read_row(&s->packs.writer.sql, row, out);
    }
    reader = find_reader(s, row.pack);
    if (reader == NULL) {
        return false;
    }
    if (read_row(&reader->sql, row, out)) {
        return true;
    }

    /* The next attempt opens the pack afresh. */
    close_pack(reader);
    return false;
}

/* Reads a row of a pack, and tries again for a moment if the pack does not have it yet. */
bool packs_read(struct sync *s, struct chunk_row row, uint8_t *out)
{
    /* A member's pack may be behind its index, and catch up. A saved one never will. */
    uint64_t until_ms = clock_ms() + (is_saved(s) ? 0 : ARRIVAL_MS);
    const struct err *cause = &s->packs.read_error;
    char path[PATH_MAX];

    while (!packs_try_read(s, row, out) && sync_keep_alive(s)) {
        if (clock_ms() >= until_ms) {
            err_set(&s->error, is_saved(s) ? DUST_CORRUPT : DUST_AGAIN,
                "a part of a file cannot be read from %s (%s). %s", packs_path(s, row.pack, path),
                cause->code != DUST_OK ? cause->text : "it is not there",
                is_saved(s) ? "Keep all files named " FILE_STORE_PREFIX "*" FILE_STORE_SUFFIX " together"
                            : "If it does not arrive, see `dust doctor` on each member");
            break;
        }
        poll(NULL, 0, LOOK_MS);
    }
    return sync_ok(s);
}

void packs_close_readers(struct sync *s)
{
    for (size_t i = 0; i < PACK_READERS; i++) {
        close_pack(&s->packs.readers[i]);
    }
}

void packs_close(struct sync *s)
{
    packs_close_readers(s);
    close_pack(&s->packs.writer);
    s->store.ahead = NULL;
}

/* ---- saved packs ---- */

/* Imports a pack that is still a plain file, by opening it through the member. */
static void import_if_plain(struct sync *s, int64_t id)
{
    struct err ignored = {.code = DUST_OK}; /* a read of the pack reports it */
    struct pack pack = {.id = 0};
    char path[PATH_MAX];

    packs_path(s, id, path);
    if (names_is_member(path) || !names_is_plain_database(path)) {
        return;
    }

    /* The cluster has this pack already, and the plain file is in its way. */
    if (sql_run(&s->store, "SELECT 1 FROM temp.dust_all_databases WHERE path = ? AND state = 'blocked'", "t", path)) {
        sync_store_set_part_aside(path, NULL);
    }
    open_pack(s, id, SQLITE_OPEN_READWRITE, &ignored, &pack);
    close_pack(&pack);
}

void packs_import_saved(struct sync *s)
{
    int64_t id = 0;

    /* No statement stays open during an import, which may be long. */
    while (s->stored.format >= PACKS_FORMAT && sync_keep_alive(s) &&
           (id = sql_run(&s->store, "SELECT min(id) FROM pack WHERE id > ?", "i", id)) != 0) {
        import_if_plain(s, id);
    }
}

/* ---- writing ---- */

/* Returns the size at which the open pack is sealed. A snapshot repeats the open pack, so that is a small share of the
 * store. A member has a limit on its databases, so the packs grow with the store. */
static int64_t choose_full_bytes(struct sync *s)
{
    int64_t share = sql_run(&s->store, "SELECT sum(live_bytes) FROM pack", "") / PACKS_IN_A_STORE;
    int64_t smallest = packs_smallest_bytes(), largest = smallest * LARGEST_FACTOR;

    if (share < smallest) {
        return smallest;
    }
    return share < largest ? share : largest;
}

/* Opens or creates the pack that takes new chunks, fenced by the holder's token. */
static bool open_writer(struct sync *s, int64_t id, int flags, struct err *e)
{
    struct packs *p = &s->packs;

    if (!open_pack(s, id, flags, e, &p->writer)) {
        return false;
    }
    sync_store_fence_part(&p->writer.sql, (uint64_t)s->local.token);
    if ((flags & SQLITE_OPEN_CREATE) != 0 &&
        !sql_script(
            &p->writer.sql, "PRAGMA page_size = " DIGITS_OF(
                                FILE_PACK_PAGE_SIZE) "; CREATE TABLE chunk_data(id INTEGER PRIMARY KEY, bytes BLOB)")) {
        close_pack(&p->writer);
        return false;
    }

    /* From here on the pack shares the index's failures, and commits just before it. */
    p->writer.sql.error = &s->error;
    s->store.ahead = &p->writer.sql;
    p->full_bytes = choose_full_bytes(s);
    p->room_bytes = 0;
    return sync_ok(s);
}

/* Opens the pack that is not sealed, if there is one. One without chunks is not used again, because a backup leaves it
 * out. */
static bool reopen(struct sync *s)
{
    int64_t id = sql_run(&s->store, "SELECT id FROM pack WHERE NOT is_sealed AND live_bytes > 0", "");

    return id != 0 && open_writer(s, id, SQLITE_OPEN_READWRITE, &(struct err){.code = DUST_OK});
}

/* Seals the open pack, and creates a new one. After a failure, the next attempt is put off. */
static bool create(struct sync *s)
{
    struct err e = {.code = DUST_OK};
    uint64_t random;
    int64_t id;

    randombytes_buf(&random, sizeof random);

    /* The id is positive, because 0 stands for the index. */
    id = (int64_t)(random >> 1 | 1);

    /* The index lists the pack before it exists, so that a crash leaves no pack that nobody would drop. */
    sql_begin_write(&s->store);
    sql_run(&s->store, "UPDATE pack SET is_sealed = 1 WHERE NOT is_sealed", "");
    sql_run(&s->store, "INSERT INTO pack VALUES(?, 0, 0, 0)", "i", id);
    if (!sql_end(&s->store)) {
        return false;
    }
    if (open_writer(s, id, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, &e)) {
        s->packs.next_try_ms = 0;
        return true;
    }
    if (e.code != DUST_OK && s->packs.next_try_ms == 0) {
        log_warning("a pack for the files cannot be created, so snapshots repeat what is stored meanwhile: %s", e.text);
    }
    s->packs.next_try_ms = clock_ms() + RETRY_MS;
    return false;
}

/* Each new pack costs a database and a page store, so one grows further while a large file is being read. */
static bool is_full(struct sync *s, int64_t file_bytes)
{
    struct packs *p = &s->packs;
    int64_t n_pages, bytes;

    /* SQLite compiles a pragma each time, which costs more than storing a small chunk. */
    if (p->room_bytes > 0) {
        return false;
    }
    n_pages = sql_run(&p->writer.sql, "PRAGMA page_count", "");
    bytes = n_pages * sql_run(&p->writer.sql, "PRAGMA page_size", "");
    p->room_bytes = p->full_bytes - bytes;
    return bytes >= p->full_bytes && (bytes >= file_bytes || bytes >= UPLOAD_FACTOR * packs_smallest_bytes());
}

bool packs_prepare(struct sync *s)
{
    struct packs *p = &s->packs;

    if (clock_ms() < p->next_try_ms) {
        return false;
    }
    if ((p->writer.id != 0 || reopen(s)) && !is_full(s, s->progress.size_bytes)) {
        return sync_ok(s);
    }
    if (!sql_end(&s->store)) {
        return false;
    }
    close_pack(&p->writer);
    return create(s);
}

/* Inserts a chunk's bytes into the open pack, and adds them to that pack's totals in the index. */
int64_t packs_append(struct sync *s, const uint8_t *bytes, size_t n)
{
    struct pack *writer = &s->packs.writer;

    assert(writer->id != 0); /* rows are added only to the open pack */
    sql_begin_write(&s->store);
    sql_begin_write(&writer->sql);
    s->packs.room_bytes -= 2 * (int64_t)n + (int64_t)ROW_PAGES_MAX * FILE_PACK_PAGE_SIZE;
    sql_run(&writer->sql, "INSERT INTO chunk_data(bytes) VALUES(?)", "b", bytes, n);
    sql_run(&s->store,
        "UPDATE pack SET bytes = bytes + ?1, live_bytes = live_bytes + ?1 WHERE id = ?2 AND NOT is_sealed", "ii",
        (int64_t)n, writer->id);
    if (sync_ok(s) && sqlite3_changes(s->store.db) != 1) { /* a commit that seemed to fail has sealed it */
        err_set(&s->error, DUST_AGAIN, "a part of a file has to be stored again");
        close_pack(writer);
        return 0;
    }
    return sqlite3_last_insert_rowid(writer->sql.db);
}

void packs_seal(struct sync *s, int64_t id)
{
    if (id == s->packs.writer.id) {
        sql_end(&s->packs.writer.sql);
        close_pack(&s->packs.writer);
    }
    sql_begin_write(&s->store);
    sql_run(&s->store, "UPDATE pack SET is_sealed = 1 WHERE id = ?", "i", id);
}

void packs_seal_if_full(struct sync *s)
{
    if (s->packs.writer.id != 0 && is_full(s, 0)) {
        packs_seal(s, s->packs.writer.id);
        sql_end(&s->store);
    }
}
