#include "tools/dust/changes/feed/store.h"

#include <errno.h>
#include <fcntl.h>

#include "tools/dust/changes/feed/backed_vfs.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/feed_files.h"
#include "vfs/paths/ownership.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define FORMAT "1"
#define BUSY_MS 1000
#define CHECKPOINT_PAGES 4000
#define RESTART_PAGES 32000
#define RESTART_EVERY_MS 10000u
#define FREE_PAGES_MAX 4096u

/* The columns of SQL_PROGRESS_GET, and the parameters of SQL_PROGRESS_PUT. */
enum progress_column {
    PROGRESS_INDEX = 1,
    PROGRESS_FLOOR,
    PROGRESS_FLOOR_VERSION,
    PROGRESS_LAST,
    PROGRESS_LAST_VERSION,
    PROGRESS_TOTAL,
    PROGRESS_LOG_INDEX,
    PROGRESS_LOG_CHUNK,
    PROGRESS_LOG_PENDING,
    PROGRESS_LOG_IS_SHARED,
    PROGRESS_LOG_HEAD,
    PROGRESS_CLUSTER
};

static const char schema[] =
    "PRAGMA auto_vacuum = INCREMENTAL; VACUUM; PRAGMA journal_mode = WAL; BEGIN;"
    "CREATE TABLE progress(one INTEGER PRIMARY KEY, idx, floor, floor_version, last, last_version, total,"
    "  log_index, log_chunk, log_pending, log_is_shared, log_head, cluster);"
    "CREATE TABLE databases(slot INTEGER PRIMARY KEY, id, size, next_chunk, has_parents, has_content, head, stream, "
    "name);"
    "CREATE TABLE blocks(key INTEGER PRIMARY KEY, bytes);"
    "CREATE TABLE chunks(key INTEGER PRIMARY KEY, bytes);"
    "CREATE TABLE events(key INTEGER PRIMARY KEY, version, part, flags, since, total, stored, time, member, database, "
    "text);"
    "PRAGMA user_version = " FORMAT "; COMMIT";

static const char settings[] = "PRAGMA synchronous = NORMAL; PRAGMA secure_delete = FAST; PRAGMA cache_size = -8192;"
                               "PRAGMA journal_size_limit = 33554432";

static const char *const texts[SQL_STATEMENTS] = {
    [SQL_BEGIN_READ] = "BEGIN",
    [SQL_BEGIN_WRITE] = "BEGIN IMMEDIATE",
    [SQL_COMMIT] = "COMMIT",
    [SQL_PROGRESS_GET] = "SELECT * FROM progress",
    [SQL_PROGRESS_PUT] = "REPLACE INTO progress VALUES (1, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
    [SQL_DATABASES_GET] = "SELECT * FROM databases ORDER BY id",
    [SQL_DATABASE_PUT] = "REPLACE INTO databases VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)",
    [SQL_DATABASE_DROP] = "DELETE FROM databases WHERE slot = ?",
    [SQL_BLOCK_GET] = "SELECT bytes FROM blocks WHERE key = ?",
    [SQL_BLOCK_PUT] = "INSERT INTO blocks VALUES (?, ?) ON CONFLICT (key) DO UPDATE SET bytes = excluded.bytes",
    [SQL_BLOCKS_DROP] = "DELETE FROM blocks WHERE key >= ? AND key < ?",
    [SQL_CHUNK_GET] = "SELECT bytes FROM chunks WHERE key = ?",
    [SQL_CHUNK_PUT] = "REPLACE INTO chunks VALUES (?, ?)",
    [SQL_CHUNKS_DROP] = "DELETE FROM chunks WHERE key >= ? AND key < ?",
    [SQL_EVENTS_GET] = "SELECT * FROM events WHERE key >= ? ORDER BY key",
    [SQL_EVENT_PUT] = "INSERT INTO events VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
    [SQL_EVENTS_DROP] = "DELETE FROM events WHERE key >= ? AND key < ?",
    [SQL_FREE_PAGES] = "PRAGMA freelist_count",
    [SQL_SHRINK] = "PRAGMA incremental_vacuum(2048)",
};

/* Sets *e from the connection's last error, and marks the store as failed. */
static int failed(struct feed_store *s, struct err *e)
{
    int rc = sqlite3_errcode(s->db) & 0xff;

    /* The statements are fixed, so SQLITE_ERROR means that the store lacks its tables, which counts as damage. */
    int code = rc == SQLITE_CORRUPT || rc == SQLITE_NOTADB || rc == SQLITE_ERROR ? DUST_CORRUPT
               : rc == SQLITE_FULL                                               ? DUST_FULL
               : rc == SQLITE_NOMEM                                              ? DUST_NOMEM
               : rc == SQLITE_BUSY                                               ? DUST_BUSY
                                                                                 : DUST_IO;

    s->has_failed = true;
    err_set(
        e, code, "cannot use the file \"" FEED_FILE "\" in the member's state directory: %s", sqlite3_errmsg(s->db));
    return code;
}

int feed_store_damaged(struct feed_store *s, struct err *e)
{
    s->has_failed = true;
    err_set(e, DUST_CORRUPT, "the file \"" FEED_FILE "\" in the member's state directory is damaged");
    return DUST_CORRUPT;
}

static void finalize_all(struct feed_store *s)
{
    for (unsigned i = 0; i < SQL_STATEMENTS; i++) {
        sqlite3_finalize(s->statements[i]);
        s->statements[i] = NULL;
    }
}

void feed_store_close(struct feed_store *s)
{
    finalize_all(s);
    sqlite3_close(s->db);
    *s = (struct feed_store){.db = NULL};
}

int feed_store_open(struct feed_store *s, const char *first_path, struct err *e)
{
    const char *path = DATA_FILE(first_path, FEED_FILE);
    const int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_NOFOLLOW;

    if (sqlite3_open_v2(path, &s->db, flags, backed_vfs()) != SQLITE_OK) {
        return failed(s, e);
    }
    sqlite3_busy_timeout(s->db, BUSY_MS);
    sqlite3_db_config(s->db, SQLITE_DBCONFIG_ENABLE_TRIGGER, 0, NULL);
    sqlite3_db_config(s->db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, NULL);
    return DUST_OK;
}

/* Checkpoints the write-ahead log when it has grown. This is SQLite's WAL hook. */
static int after_commit(void *user, sqlite3 *db, const char *name, int pages)
{
    struct feed_store *s = user;

    /* Readers that overlap without end would let the log grow without end, so now and then wait for them. */
    if (pages >= RESTART_PAGES && clock_ms() - s->restarted_ms >= RESTART_EVERY_MS) {
        s->restarted_ms = clock_ms();
        sqlite3_wal_checkpoint_v2(db, name, SQLITE_CHECKPOINT_TRUNCATE, NULL, NULL);
    } else if (pages >= CHECKPOINT_PAGES) {
        sqlite3_wal_checkpoint_v2(db, name, SQLITE_CHECKPOINT_PASSIVE, NULL, NULL);
    }
    return SQLITE_OK;
}

/* Deletes all that the store has, and creates its tables again. The file stays the same, so readers that have it open
 * go on. */
int feed_store_empty(struct feed_store *s, struct err *e)
{
    int rc;

    finalize_all(s);
    if (!sqlite3_get_autocommit(s->db)) {
        sqlite3_exec(s->db, "ROLLBACK", NULL, NULL, NULL);
    }
    sqlite3_exec(s->db, "SELECT 1 FROM sqlite_master", NULL, NULL, NULL); /* so that it stays in WAL mode */

    /* With this setting, VACUUM empties even a damaged database. */
    sqlite3_db_config(s->db, SQLITE_DBCONFIG_RESET_DATABASE, 1, NULL);
    rc = sqlite3_exec(s->db, "VACUUM", NULL, NULL, NULL) == SQLITE_OK ? DUST_OK : failed(s, e);
    sqlite3_db_config(s->db, SQLITE_DBCONFIG_RESET_DATABASE, 0, NULL);
    if (rc == DUST_OK && (sqlite3_exec(s->db, schema, NULL, NULL, NULL) != SQLITE_OK ||
                             sqlite3_exec(s->db, settings, NULL, NULL, NULL) != SQLITE_OK)) {
        rc = failed(s, e);
    }
    s->has_failed = rc != DUST_OK;
    return rc;
}

static int note_format(void *is_ours, int n, char **values, char **names)
{
    (void)names;
    *(bool *)is_ours = n == 1 && values[0] != NULL && strcmp(values[0], FORMAT) == 0;
    return SQLITE_OK;
}

/* Opens the store for the feed to write to, and empties it if it is damaged or has another format. The file is opened
 * here only if it is new, because closing it would take SQLite's locks from readers in this process. SQLite gives the
 * files beside it the same permissions. */
int feed_store_create(struct feed_store *s, const char *first_path, struct err *e)
{
    const char *path = DATA_FILE(first_path, FEED_FILE);
    bool is_ours = false;
    int fd, rv;

    fd = ownership_open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC);
    if (fd < 0 && errno != EEXIST) {
        return err_sys(e, errno, "cannot create %s", path);
    }
    fd_close(fd);
    rv = feed_store_open(s, first_path, e);
    if (rv != DUST_OK) {
        return rv;
    }
    sqlite3_db_config(s->db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 0, NULL);
    if (sqlite3_exec(s->db, "PRAGMA user_version", note_format, &is_ours, NULL) != SQLITE_OK ||
        sqlite3_exec(s->db, settings, NULL, NULL, NULL) != SQLITE_OK) {
        rv = failed(s, e);
    }
    if (rv == DUST_CORRUPT || (rv == DUST_OK && !is_ours)) {
        rv = feed_store_empty(s, e);
    }
    sqlite3_wal_hook(s->db, after_commit, s);
    ownership_follow(first_path);
    return rv;
}

sqlite3_stmt *feed_store_bind(struct feed_store *s, enum statement which, const uint64_t *values, unsigned n)
{
    sqlite3_stmt **stmt = &s->statements[which];

    if (*stmt == NULL &&
        sqlite3_prepare_v3(s->db, texts[which], -1, SQLITE_PREPARE_PERSISTENT, stmt, NULL) != SQLITE_OK) {
        return NULL;
    }
    sqlite3_reset(*stmt);
    for (unsigned i = 0; i < n; i++) {
        sqlite3_bind_int64(*stmt, (int)i + 1, (sqlite3_int64)values[i]);
    }
    return *stmt;
}

int feed_store_step(struct feed_store *s, sqlite3_stmt *stmt, bool *has_row, struct err *e)
{
    int rc = stmt != NULL ? sqlite3_step(stmt) : SQLITE_ERROR, rv;

    while (rc == SQLITE_ROW && has_row == NULL) {
        rc = sqlite3_step(stmt);
    }
    if (has_row != NULL) {
        *has_row = rc == SQLITE_ROW;
    }
    rv = rc == SQLITE_ROW || rc == SQLITE_DONE ? DUST_OK : failed(s, e);
    if (rc != SQLITE_ROW) {
        sqlite3_reset(stmt);
    }
    return rv;
}

int feed_store_run(struct feed_store *s, enum statement which, uint64_t first, uint64_t second, struct err *e)
{
    sqlite3_stmt *stmt = feed_store_bind(s, which, NULL, 0);

    if (stmt != NULL) {
        unsigned n = (unsigned)sqlite3_bind_parameter_count(stmt);

        feed_store_bind(s, which, (uint64_t[]){first, second}, n < 2 ? n : 2);
    }
    return feed_store_step(s, stmt, NULL, e);
}

struct vid column_vid(sqlite3_stmt *stmt, int column)
{
    const void *bytes = sqlite3_column_blob(stmt, column);
    struct vid id = {{0}};

    if (sqlite3_column_bytes(stmt, column) == (int)sizeof id.b) {
        memcpy(id.b, bytes, sizeof id.b);
    }
    return id;
}

/* Reads how far the feed has come. A new store has no such row, which gives all zeros. */
int feed_progress_load(struct feed_store *s, struct feed_progress *out, struct err *e)
{
    sqlite3_stmt *stmt = feed_store_bind(s, SQL_PROGRESS_GET, NULL, 0);
    bool has_row;
    int rv = feed_store_step(s, stmt, &has_row, e);

    *out = (struct feed_progress){.index = 0};
    if (!has_row) {
        return rv;
    }
    out->cluster = column_vid(stmt, PROGRESS_CLUSTER);
    out->index = column_number(stmt, PROGRESS_INDEX);
    out->floor = (struct feed_cursor){column_number(stmt, PROGRESS_FLOOR), cursor_check(&out->cluster),
        (uint32_t)column_number(stmt, PROGRESS_FLOOR_VERSION), 0};
    out->last = (struct feed_cursor){column_number(stmt, PROGRESS_LAST), cursor_check(&out->cluster),
        (uint32_t)column_number(stmt, PROGRESS_LAST_VERSION), 0};
    out->total = column_number(stmt, PROGRESS_TOTAL);
    out->log = (struct log_cursor){column_number(stmt, PROGRESS_LOG_INDEX), column_vid(stmt, PROGRESS_LOG_HEAD),
        (uint32_t)column_number(stmt, PROGRESS_LOG_CHUNK), column_number(stmt, PROGRESS_LOG_PENDING),
        column_number(stmt, PROGRESS_LOG_IS_SHARED) != 0};
    sqlite3_reset(stmt);
    return DUST_OK;
}

int feed_progress_save(struct feed_store *s, const struct feed_progress *p, struct err *e)
{
    const uint64_t numbers[] = {p->index, p->floor.index, p->floor.version, p->last.index, p->last.version, p->total,
        p->log.index, p->log.chunk, p->log.pending, p->log.is_shared};
    sqlite3_stmt *stmt = feed_store_bind(s, SQL_PROGRESS_PUT, numbers, sizeof numbers / sizeof *numbers);

    if (stmt != NULL) {
        sqlite3_bind_blob(stmt, PROGRESS_LOG_HEAD, p->log.head.b, sizeof p->log.head.b, SQLITE_STATIC);
        sqlite3_bind_blob(stmt, PROGRESS_CLUSTER, p->cluster.b, sizeof p->cluster.b, SQLITE_STATIC);
    }
    return feed_store_step(s, stmt, NULL, e);
}

int feed_store_shrink(struct feed_store *s, struct err *e)
{
    sqlite3_stmt *stmt = feed_store_bind(s, SQL_FREE_PAGES, NULL, 0);
    bool has_row;
    int rv = feed_store_step(s, stmt, &has_row, e);
    uint64_t free_pages = has_row ? column_number(stmt, 0) : 0;

    sqlite3_reset(stmt);
    return free_pages > FREE_PAGES_MAX ? feed_store_run(s, SQL_SHRINK, 0, 0, e) : rv;
}
