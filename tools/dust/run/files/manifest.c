#include "tools/dust/run/files/manifest.h"

#include <stdio.h>
#include <unistd.h>

#include "tools/dust/run/files/crash_remains.h"
#include "tools/dust/run/files/same_disk.h"
#include "tools/dust/run/files/skipped.h"
#include "tools/dust/run/files/store.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/fd.h"

#define WRITEBACK_NS (60 * NS_PER_S) /* by default, the kernel writes a dirty page back within 35 s */
#define DIRECTORY_FIELDS 4U          /* of a fingerprint: the inode, the mode, the owner and the group */
#define MIXER UINT64_C(0x9e3779b97f4a7c15)

/* The record of a file that is gone keeps its content while it is dirty, in case the file was only renamed. */
static const char schema[] =
    "PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;"
    "PRAGMA secure_delete = OFF; PRAGMA cache_size = -8192; PRAGMA temp_store = MEMORY; BEGIN IMMEDIATE;"
    "CREATE TABLE IF NOT EXISTS state(store_id, seq, token, is_complete, trusted, flushed, boot);"
    "INSERT OR IGNORE INTO state(rowid) VALUES(1);"
    "CREATE TABLE IF NOT EXISTS directory(name PRIMARY KEY, inode);"
    "CREATE TABLE IF NOT EXISTS record(path BLOB PRIMARY KEY, fingerprint, inode, ctime, is_dirty, "
    "is_gone," ENTRY_COLUMNS ");"
    "CREATE TABLE IF NOT EXISTS birth(name PRIMARY KEY, time);"
    "CREATE TABLE IF NOT EXISTS stop(seq, time);"
    "CREATE TABLE IF NOT EXISTS mount(path BLOB PRIMARY KEY);"
    "CREATE TABLE IF NOT EXISTS upgraded(path BLOB PRIMARY KEY);"
    "CREATE TABLE IF NOT EXISTS former(" ENTRY_COLUMNS ", path, versions);"
    "CREATE INDEX IF NOT EXISTS by_inode ON record(inode);"
    "CREATE INDEX IF NOT EXISTS by_size ON record(size, substr(content, 1, 8));"
    "CREATE INDEX IF NOT EXISTS dirty ON record(is_dirty) WHERE is_dirty;" SKIPPED_TABLE;

/* Opens or creates the manifest, and begins its transaction. It says which directories dust writes to, so another
 * user's is not believed. */
static bool open_file(struct sync *s, const char *path)
{
    struct stat st;

    if (lstat(path, &st) == 0 && (st.st_uid != geteuid() || !S_ISREG(st.st_mode))) {
        unlink(path);
    }

    /* Create the file before SQLite does, so that only its owner can read it. */
    (void)mknod(path, S_IFREG | S_IRUSR | S_IWUSR, 0);
    return sql_open(&s->manifest, path, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOFOLLOW, "unix",
               &s->error) &&
           sql_script(&s->manifest, schema);
}

/* Reads s->local, and empties the manifest if it describes another store. */
static void read_state(struct sync *s)
{
    struct manifest_state *to = &s->local;
    int64_t *const numbers[] = {
        &to->store_id, &to->seq, &to->token, &to->is_complete, &to->trusted_ns, &to->flushed_ns};
    sqlite3_stmt *row = sql_query(&s->manifest, "SELECT * FROM state", "");

    for (int i = 0; row != NULL && i < (int)(sizeof numbers / sizeof numbers[0]); i++) {
        *numbers[i] = sqlite3_column_int64(row, i);
    }
    sqlite3_reset(row);
    if (to->store_id != s->stored.id) {
        *to = (struct manifest_state){.store_id = s->stored.id};
        sql_script(&s->manifest, "DELETE FROM record; DELETE FROM directory; DELETE FROM stop");
    }
}

static bool forget_fingerprints(struct sync *s, int64_t since_ns)
{
    sql_run(&s->manifest, "UPDATE record SET fingerprint = 0 WHERE ctime >= ?" NOT_RECURRING, "i", since_ns);
    return sqlite3_changes(s->manifest.db) != 0;
}

void manifest_read_boot_id(char out[BOOT_ID_SIZE])
{
    memset(out, 0, BOOT_ID_SIZE);
    fd_read_start("/proc/sys/kernel/random/boot_id", 0, out, BOOT_ID_SIZE - 1);
}

/* After a reboot, forgets the fingerprints of the files that may not have reached the disk. */
static void notice_reboot(struct sync *s)
{
    char boot[BOOT_ID_SIZE];

    manifest_read_boot_id(boot);
    if (boot[0] != '\0' && sql_run(&s->manifest, "SELECT boot = ? FROM state", "t", boot)) {
        return;
    }
    if (forget_fingerprints(s, s->local.flushed_ns)) {
        s->local.is_complete = false;
    }
    sql_run(&s->manifest, "UPDATE state SET boot = ?", "t", boot);
}

/* Cleans up after a former holder on this machine: forgets what it had not published, and its most recent
 * fingerprints. */
static void end_watch(struct sync *s)
{
    sql_run(&s->manifest, "DELETE FROM record WHERE is_dirty", ""); /* the store may lack their content */
    if (s->local.trusted_ns != 0) {
        forget_fingerprints(s, s->local.trusted_ns);
    }
    s->local.trusted_ns = 0;
}

/* Opens a replicated directory, and decides whether the manifest's records still describe it. `is_given` says that
 * --files names it. */
static void open_directory(struct sync *s, const char *name, bool is_given)
{
    int64_t inode = sql_run(&s->manifest, "SELECT inode FROM directory WHERE name = ?", "t", name);
    char path[PATH_MAX], unresolved[FULL_PATH_SIZE], key[ROOT_KEY_LENGTH + 1];
    enum disk disk = DISK_NEW;
    struct sync_directory *d;
    struct stat st;
    bool is_known;

    sync_directory_key(name, key);
    sync_directory_path(s->settings, name, path);

    /* A directory that is both given and recorded comes here twice. */
    if (paths_directory_of(s, key) != NULL) {
        return;
    }
    if (stat(path, &st) == 0 && (int64_t)st.st_ino == inode) {
        disk = same_disk_check(s, name, path);
    }
    is_known = disk != DISK_NEW;

    /* A directory of an earlier start is followed only if it is still the same one. It is never created. */
    if (!is_given && !is_known) {
        return;
    }
    snprintf(unresolved, sizeof unresolved, "%s/%s", s->settings->base, name);
    if (sync_check_links(unresolved, sync_error(s)) != DUST_OK) {
        return;
    }
    d = paths_open_directory(s, name, path);

    /* A link may have been exchanged between its check and the open. */
    if (d != NULL && (stat(unresolved, &st) != 0 || st.st_dev != d->st.st_dev || st.st_ino != d->st.st_ino)) {
        err_set(sync_error(s), DUST_MOVED, "%s has changed while it was opened", path);
    }
    if (d != NULL) {
        d->is_given = is_given;
        d->is_known = is_known;
        d->is_doubtful = disk == DISK_DOUBTFUL;
    }
    if (!is_known) {
        sql_run(&s->manifest, "DELETE FROM record WHERE path = ?1 OR " BELOW_KEY, "k", key);
        sql_run(&s->manifest, "DELETE FROM directory WHERE name = ?", "t", name);
    }

    /* Files on a new disk are not edits of the stored ones, so they must not outrank the store. */
    if (!is_known && sql_run(&s->store, "SELECT 1 FROM seeded WHERE name = ?", "t", name)) {
        s->local.is_complete = false;
    }
    same_disk_remember(s, name, path);
}

/* Forgets the fingerprint of a path that lacks its stored rights, so that the next scan or cut looks at it. The table
 * `upgraded` tells write_out.c that the file may be right, and the store wrong. */
static void check_rights(struct sync *s, const char *key, void *unused)
{
    struct file_entry stored = sync_store_get(s, key);
    struct location at;

    (void)unused;
    if (stored.mode != 0 && paths_locate(s, key, &at)) {
        if (at.st.st_mode != 0 && !file_entry_has_rights(&stored, &at)) {
            sql_run(&s->manifest, "UPDATE record SET fingerprint = 0 WHERE path = ?", "k", key);
            sql_run(&s->manifest, "REPLACE INTO upgraded VALUES(?)", "k", key);
        }
        close(at.parent);
    }
    if (sync_is_path_failure(s)) { /* the scan reports it */
        s->error.code = DUST_OK;
    }
    file_entry_clear(&stored);
}

/* Releases before 0.9.0 neither stored nor set access control lists, and set groups only under root. */
static void check_rights_after_upgrade(struct sync *s)
{
    if (sql_run(&s->manifest, "PRAGMA user_version", "") != 0) {
        return;
    }
    for (const struct sync_directory *d = s->directories; d < s->directories + s->n_directories; d++) {
        check_rights(s, d->key, NULL);
        manifest_visit_below(s, d->key, check_rights, NULL);
    }
    sql_script(&s->manifest, "PRAGMA user_version = 1");
}

/* Opens the manifest, forgets what a crash or a reboot has made unreliable, and opens the replicated directories. */
bool manifest_open(struct sync *s)
{
    static const char query[] = "SELECT name FROM directory";
    char path[DATA_PATH_SIZE], name[PATH_MAX];

    data_file(path, sizeof path, s->settings->first, SYNC_FILE_PREFIX "%s" SYNC_MANIFEST_SUFFIX, s->settings->lock);
    crash_remains_look(s, path);
    if (!open_file(s, path)) {
        /* The manifest is opened with an exclusive lock, so a busy one has another user. */
        if (s->manifest.db != NULL && sqlite3_errcode(s->manifest.db) == SQLITE_BUSY) {
            err_set(&s->error, DUST_AGAIN, "another `dust run` with the lock %s is using them on this member",
                s->settings->lock);
        }
        return false;
    }
    s->skipped_may_differ = true; /* the store may have the paths of an earlier start */
    read_state(s);
    notice_reboot(s);
    end_watch(s);
    for (const char *rest = s->settings->names; list_next(&rest, name);) {
        open_directory(s, name, true);
    }

    /* A directory that --files no longer names is opened too, because the store may still have changes for it. */
    for (sqlite3_stmt *row = sql_query(&s->manifest, query, ""); row != NULL; row = sql_next(&s->manifest, row)) {
        open_directory(s, sql_text(row, 0), false);
    }
    check_rights_after_upgrade(s);
    if (sync_ok(s)) {
        manifest_save(s);
    }
    return sync_ok(s);
}

void manifest_close(struct sync *s)
{
    /* The manifest can be rebuilt by reading the files, so a corrupt one is deleted. */
    if (s->manifest.db != NULL && s->manifest.is_corrupt) {
        unlink(sqlite3_db_filename(s->manifest.db, "main"));
    }
    sql_close(&s->manifest);
    s->has_skipped = false;
    block_hashes_free(s);
    paths_close_directories(s);
}

bool manifest_open_temporary(struct sync *s)
{
    return sql_open(&s->manifest, ":memory:", SQLITE_OPEN_READWRITE, "unix", &s->error) &&
           sql_script(&s->manifest, schema);
}

/* Commits the manifest together with s->local, and begins its next transaction. */
void manifest_save(struct sync *s)
{
    const struct manifest_state *now = &s->local;
    struct err before = s->error;

    if (s->manifest.has_failed) {
        return;
    }

    /* No statement runs while an error is set, so an earlier one is put aside, and restored afterwards. */
    s->error.code = DUST_OK;
    sql_run(&s->manifest, "UPDATE state SET (store_id, seq, token, is_complete, trusted, flushed) = (?, ?, ?, ?, ?, ?)",
        "iiiiii", now->store_id, now->seq, now->token, now->is_complete, now->trusted_ns, now->flushed_ns);
    sql_end(&s->manifest);
    sql_begin_write(&s->manifest);
    if (before.code != DUST_OK) {
        s->error = before;
    }
}

void manifest_add_directory(struct sync *s, struct sync_directory *d)
{
    if (!d->is_known) {
        sql_run(&s->manifest, "REPLACE INTO directory VALUES(?, ?)", "ti", d->name, (int64_t)d->st.st_ino);
        d->is_known = sync_ok(s);
    }
}

/* A directory's size and times change with its names, which have records of their own. */
int64_t fingerprint_of(const struct stat *st)
{
    const int64_t fields[] = {(int64_t)st->st_ino, st->st_mode, st->st_uid, st->st_gid, st->st_size,
        nanoseconds_of(st->st_mtim), nanoseconds_of(st->st_ctim)};
    size_t n = S_ISDIR(st->st_mode) ? DIRECTORY_FIELDS : sizeof fields / sizeof fields[0];
    uint64_t hash = 0;

    for (size_t i = 0; i < n; i++) {
        hash = (hash ^ (uint64_t)fields[i]) * MIXER;
        hash ^= hash >> 32;
    }

    /* An odd number differs from FINGERPRINT_NONE and FINGERPRINT_UNVERIFIED. */
    return (int64_t)(hash | 1);
}

int64_t fingerprint_as_read(const struct stat *st, int64_t read_ns)
{
    bool is_provisional = S_ISREG(st->st_mode) && nanoseconds_of(st->st_ctim) > read_ns - WRITEBACK_NS;

    return fingerprint_of(st) - is_provisional;
}

bool fingerprint_matches(int64_t recorded, const struct stat *st)
{
    return (recorded | 1) == fingerprint_of(st);
}

struct file_record manifest_get(struct sync *s, const char *key)
{
    sqlite3_stmt *row = sql_query(&s->manifest,
        "SELECT " ENTRY_COLUMNS ", fingerprint, inode FROM record WHERE path = ? AND NOT is_gone", "k", key);
    struct file_record record = {.entry = file_entry_from_row(s, row)};

    if (row != NULL) {
        record.fingerprint = sqlite3_column_int64(row, ENTRY_N_COLUMNS);
        record.inode = sqlite3_column_int64(row, ENTRY_N_COLUMNS + 1);
    }
    sqlite3_reset(row);
    return record;
}

struct file_entry manifest_find_copy(struct sync *s, struct location *at)
{
    struct file_entry e = {.mode = 0};

    if (!S_ISREG(at->st.st_mode) || at->st.st_size == 0 ||
        !sql_run(&s->manifest, "SELECT 1 FROM record WHERE size = ? LIMIT 1", "i", (int64_t)at->st.st_size)) {
        return e;
    }
    e = file_entry_read(s, at, NULL);
    if (sync_is_path_failure(s)) { /* a file that cannot be read can still be set aside */
        s->error.code = DUST_OK;
        file_entry_clear(&e);
    } else if (!sql_run(&s->manifest,
                   "SELECT 1 FROM record WHERE size = ?1 AND substr(content, 1, 8) = substr(?2, 1, 8) AND content = ?2 "
                   "AND NOT is_dirty LIMIT 1",
                   "ib", e.size, e.content, e.content_bytes)) {
        file_entry_clear(&e);
    }
    return e;
}

/* A directory's fingerprint has no ctime that would show a change of its access control lists, so its record has their hash mixed in.
 * That is an even number, and 0 without lists. */
static int64_t hash_of_lists(const struct location *at)
{
    struct file_entry status = {.mode = 0};
    uint64_t hash = 0;

    if (!S_ISDIR(at->st.st_mode) || at->name == NULL) {
        return 0;
    }
    file_entry_set_status(&status, at);
    for (const char *c = status.mode_text; c != NULL && *c != '\0'; c++) {
        hash = (hash ^ (uint8_t)*c) * MIXER;
    }
    file_entry_clear(&status);
    return (int64_t)(hash << 1);
}

bool manifest_has_fingerprint(struct sync *s, const struct location *at)
{
    int64_t recorded =
        sql_run(&s->manifest, "SELECT fingerprint FROM record WHERE path = ? AND NOT is_gone", "k", at->key);

    return fingerprint_matches(recorded ^ hash_of_lists(at), &at->st);
}

void manifest_put(
    struct sync *s, const struct location *at, const struct file_entry *e, int64_t fingerprint, bool is_dirty)
{
    if (fingerprint != FINGERPRINT_NONE) {
        fingerprint ^= hash_of_lists(at);
    }
    sql_run(&s->manifest,
        "REPLACE INTO record VALUES(?1, ?2, ?3, ?4, ?5 OR EXISTS(SELECT 1 FROM record WHERE path = ?1 AND is_dirty), 0,"
        " ?6, ?7, ?8, ?9, ?10, ?11)",
        "kiiii" ENTRY_TYPES, at->key, fingerprint, (int64_t)at->st.st_ino, nanoseconds_of(at->st.st_ctim),
        (int64_t)is_dirty, ENTRY_VALUES(e));
}

void manifest_delete(struct sync *s, const char *key)
{
    sql_run(&s->manifest, "DELETE FROM record WHERE path = ?", "k", key);
}

int64_t manifest_count_below(struct sync *s, const char *key)
{
    return sql_run(&s->manifest, "SELECT count(*) FROM record WHERE " BELOW_KEY, "k", key);
}

/* Calls `visit` for each recorded key below a directory, in sorted order, which puts parents first. */
void manifest_visit_below(
    struct sync *s, const char *key, void (*visit)(struct sync *s, const char *key, void *ctx), void *ctx)
{
    char last[KEY_SIZE + 1];

    snprintf(last, sizeof last, "%s/", key);

    /* Each key is found by a query of its own, because `visit` may change the table. */
    while (sync_keep_alive(s)) {
        sqlite3_stmt *row = sql_query(&s->manifest, "SELECT path FROM record WHERE path > ? ORDER BY path", "k", last);

        snprintf(last, sizeof last, "%s", row != NULL ? sql_text(row, 0) : "");
        sqlite3_reset(row);
        if (path_below(key, last) == NULL) {
            return;
        }
        visit(s, last, ctx);
    }
}
