#include "tools/dust/run/files/database_status.h"

#include <fcntl.h>
#include <sodium.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "raft/identity/database_name.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/entry.h"
#include "tools/dust/run/files/skipped.h"
#include "tools/dust/run/files/stored_rights.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/plain_notes.h"
#include "vfs/paths/sync_names.h"
#include "vfs/store/head_facts.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_time.h"

#define OLD_S 60
#define RECENT_MS 1000U
#define RECENT_ROWS 16
#define TIMES_MS 60000U

static bool has_table(struct sync *s)
{
    return sql_run(&s->store, "SELECT 1 FROM sqlite_master WHERE name = 'database_status'", "");
}

/* The same without a transaction, from the schema that the connection has loaded. Only the holder creates the table. */
static bool holder_has_table(const struct sync *s)
{
    return sqlite3_table_column_metadata(s->store.db, "main", "database_status", NULL, NULL, NULL, NULL, NULL, NULL) ==
           SQLITE_OK;
}

/* Returns whether this is one of the program's databases, in a regular file with one name. `path` gets the file's
 * path. */
static bool is_programs_database(struct sync *s, const struct location *at, char path[FULL_PATH_SIZE])
{
    paths_full(s, at->key, path);
    if (!S_ISREG(at->st.st_mode) || at->st.st_nlink != 1 || is_directory_member(path) || is_file_store(path)) {
        return false;
    }
    return names_is_member(path);
}

static bool has_notes(struct sync *s)
{
    return sql_run(&s->store, "SELECT 1 FROM pragma_table_info('database_status') WHERE name = 'header'", "");
}

/* A database's notes (vfs/paths/plain_notes.h), as the table has them. */
struct notes {
    int64_t is_rollback;
    char header[2 * sizeof(struct original_header) + 1]; /* in hex; empty without one */
};

static struct notes read_notes(const char *path)
{
    struct notes notes = {.is_rollback = plain_notes_is_rollback_mode(path)};
    struct original_header original;

    if (plain_notes_read_header(path, &original)) {
        sodium_bin2hex(notes.header, sizeof notes.header, (const unsigned char *)&original, sizeof original);
    }
    return notes;
}

static bool is_stored(struct sync *s, const char *key, const struct file_entry *status, const struct notes *notes)
{
    return has_notes(s) &&
           sql_run(&s->store,
               "SELECT (mode, uid, gid, is_rollback, header) IS (?, ?, ?, ?, ?) FROM database_status WHERE path = ?",
               "niiitk", status->mode, status->mode_text, status->uid, status->gid, notes->is_rollback, notes->header,
               key);
}

static void store(struct sync *s, const char *key, const struct file_entry *status, const struct notes *notes)
{
    sql_begin_write(&s->store);
    if (!has_notes(s)) {
        sql_script(&s->store,
            "CREATE TABLE IF NOT EXISTS database_status(path BLOB PRIMARY KEY, mode, uid, gid, head, mtime);"
            "ALTER TABLE database_status ADD is_rollback; ALTER TABLE database_status ADD header");
    }
    sql_run(&s->store,
        "REPLACE INTO database_status(path, mode, uid, gid, is_rollback, header) VALUES(?, ?, ?, ?, ?, ?)", "kniiit",
        key, status->mode, status->mode_text, status->uid, status->gid, notes->is_rollback, notes->header);
}

/* The mode is always a text here, so that a number marks a row of a release before 0.9.0. */
static void store_if_changed(struct sync *s, const struct location *at, const char *path)
{
    struct notes notes = read_notes(path);
    struct file_entry status = {.mode = 0};
    struct file_rights rights;

    paths_read_rights(at, &rights);
    stored_rights_encode(&rights, true, &status);
    if (!is_stored(s, at->key, &status, &notes)) {
        store(s, at->key, &status, &notes);
        ownership_follow(path);
    }
    file_entry_clear(&status);
}

static bool is_old(const struct stat *st)
{
    return st->st_mtime < time(NULL) - OLD_S;
}

/* With --data, writes a database's rights into the store if they have changed, or deletes its row if it is
 * gone. */
void database_status_store(struct sync *s, const struct location *at)
{
    char path[FULL_PATH_SIZE];

    if (!list_has(s->settings->exclusions, DATA_MODE_LINE)) {
        return;
    }
    if (at->st.st_mode == 0) {
        if (holder_has_table(s) && sql_run(&s->store, "SELECT 1 FROM database_status WHERE path = ?", "k", at->key)) {
            sql_begin_write(&s->store);
            sql_run(&s->store, "DELETE FROM database_status WHERE path = ?", "k", at->key);
        }
        return;
    }
    if (!is_programs_database(s, at, path)) {
        return;
    }

    /* The program may have set the time back, so have the times looked at without the usual delay. */
    if (is_old(&at->st)) {
        s->next_times_ms = 0;
    }
    store_if_changed(s, at, path);
}

/* Stores a database's modification time with its version `head`, if that time is old enough. The time is read after the
 * version, so it is never that of an earlier one. */
static void store_time(struct sync *s, const char *path, const char *head)
{
    char key[KEY_SIZE];
    struct stat st;

    if (!paths_key_of(s, path, key) || lstat(path, &st) != 0) {
        return;
    }
    head_facts_adjust(AT_FDCWD, path, &st);
    if (is_old(&st) && sql_run(&s->store, "SELECT (head, mtime) IS NOT (?, ?) FROM database_status WHERE path = ?",
                           "tik", head, nanoseconds_of(st.st_mtim), key)) {
        sql_begin_write(&s->store);
        sql_run(&s->store, "UPDATE database_status SET head = ?, mtime = ? WHERE path = ?", "tik", head,
            nanoseconds_of(st.st_mtim), key);
    }
}

/* Goes through the member's databases now and then, and stores the modification times that have become old enough. */
void database_status_store_times(struct sync *s)
{
    sqlite3_stmt *row;

    if (clock_ms() < s->next_times_ms) {
        return;
    }
    s->next_times_ms = clock_ms() + TIMES_MS;
    if (!has_table(s)) {
        return;
    }
    row = sql_query(&s->store, "SELECT path, head FROM temp.dust_databases WHERE state IN ('awake', 'asleep')", "");
    for (; row != NULL && sync_keep_alive(s); row = sql_next(&s->store, row)) {
        store_time(s, sql_text(row, 0), sql_text(row, 1));
    }
    sql_end(&s->store);
}

/* Returns whether the database has commits that are not in its file yet. The next checkpoint sets the time of such a
 * file, and until then another one would make it seem overwritten (vfs/db/overwritten.h). */
static bool lacks_commits(const char *path)
{
    struct head_facts facts;

    return head_facts_read(AT_FDCWD, path, &facts) && !facts.is_in_file;
}

/* A release before 0.9.0 has stored the mask of a list as the group's rights. To remove the list would give them to the group. */
static bool may_keep_rights(const struct location *at, const struct file_entry *wanted)
{
    bool has_owner = geteuid() != 0 || at->st.st_uid == wanted->uid;

    if (wanted->mode_text == NULL && has_owner && at->st.st_mode == wanted->mode && at->st.st_gid == wanted->gid) {
        return true;
    }
    return file_entry_has_rights(wanted, at);
}

/* Gives a database the stored rights and time. The program's user may exchange the file meanwhile, so the one that
 * was examined is changed through its descriptor. One with O_PATH releases no locks when it is closed. `wanted` has no
 * time if that is not known for this version. */
static void apply(struct sync *s, struct location *at, const struct file_entry *wanted)
{
    bool changes_rights = S_ISREG(at->st.st_mode) && !may_keep_rights(at, wanted);
    bool changes_time = wanted->mtime_ns > 0 && wanted->mtime_ns != nanoseconds_of(at->st.st_mtim);
    char path[FULL_PATH_SIZE];
    struct file_rights rights;
    int fd;

    if (!changes_rights && !changes_time) {
        return;
    }
    fd = openat(at->parent, at->name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return;
    }
    if (fstat(fd, &at->st) == 0 && is_programs_database(s, at, path)) {
        if (changes_rights) {
            stored_rights_decode(wanted, &rights);
            file_rights_set(fd, &rights);
        }
        if (changes_time && !lacks_commits(path)) {
            file_time_set(FD_LINK(fd), (struct timespec){wanted->mtime_ns / NS_PER_S, wanted->mtime_ns % NS_PER_S});
        }
        ownership_follow(path);
    }
    close(fd);
}

/* A row that version 0.6.0 has written says nothing of the notes. */
static void apply_notes(struct sync *s, const struct location *at)
{
    struct original_header original;
    char path[FULL_PATH_SIZE];
    sqlite3_stmt *row = NULL;

    if (is_programs_database(s, at, path) && has_notes(s)) {
        row = sql_query(&s->store, "SELECT is_rollback, header FROM database_status WHERE path = ? AND header NOTNULL",
            "k", at->key);
    }
    if (row == NULL) {
        return;
    }
    plain_notes_set_rollback_mode(path, sqlite3_column_int(row, 0) != 0);
    if (strlen(sql_text(row, 1)) == 2 * sizeof original &&
        sodium_hex2bin((unsigned char *)&original, sizeof original, sql_text(row, 1), 2 * sizeof original, NULL, NULL,
            NULL) == 0) {
        plain_notes_write_header(path, &original);
    }
    sqlite3_reset(row);
}

/* Applies the stored status to the database with this key. The time counts only if it was stored for the version
 * `head`. */
static void apply_to(struct sync *s, const char *key, const char *head)
{
    sqlite3_stmt *row = sql_query(&s->store,
        "SELECT mode, uid, gid, CASE head WHEN ? THEN mtime END, 0, NULL FROM database_status WHERE path = ?", "tk",
        head, key);
    struct file_entry wanted = file_entry_from_row(s, row);
    struct location at;

    sqlite3_reset(row);
    if (wanted.mode != 0 && paths_locate(s, key, &at)) {
        apply(s, &at, &wanted);
        apply_notes(s, &at);
        close(at.parent);
    }
    skipped_catch(s, key, SKIP_LEFT);
    file_entry_clear(&wanted);
}

void database_status_apply(struct sync *s)
{
    sqlite3_stmt *row = NULL;
    char key[KEY_SIZE];

    if (list_has(s->stored.exclusions, DATA_MODE_LINE) && has_table(s)) {
        row = sql_query(&s->store, "SELECT path, head FROM temp.dust_databases", "");
    }
    for (; row != NULL && sync_keep_alive(s); row = sql_next(&s->store, row)) {
        if (paths_key_of(s, sql_text(row, 0), key)) {
            apply_to(s, key, sql_text(row, 1));
        }
    }
}

void database_status_apply_recent(struct sync *s)
{
    struct recent_status *recent = &s->recent_status;
    int64_t newest = has_table(s) ? sql_run(&s->store, "SELECT max(rowid) FROM database_status", "") : 0;
    sqlite3_stmt *row = NULL;

    /* A changed status gets a new row. Its database may arrive a little later, so the last rows are applied for a while. */
    if (newest != recent->newest) {
        recent->newest = newest;
        recent->until_ms = clock_ms() + RECENT_MS;
    }
    if (clock_ms() < recent->until_ms && list_has(s->stored.exclusions, DATA_MODE_LINE)) {
        row = sql_query(&s->store,
            "SELECT path FROM database_status WHERE rowid > ? UNION "
            "SELECT path FROM (SELECT path FROM database_status ORDER BY rowid DESC LIMIT ?)",
            "ii", recent->applied, (int64_t)RECENT_ROWS);
        recent->applied = newest;
    }
    for (; row != NULL; row = sql_next(&s->store, row)) {
        apply_to(s, sql_text(row, 0), "");
    }
}
