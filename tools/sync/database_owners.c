#include "tools/sync/database_owners.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "raft/identity/database_name.h"
#include "tools/files/names.h"
#include "tools/sync/skipped.h"
#include "vfs/util/ownership.h"
#include "vfs/util/sync_names.h"

static bool has_table(struct sync *s)
{
    return sql_run(&s->store, "SELECT 1 FROM sqlite_master WHERE name = 'database_owner'", "");
}

/* `path` gets the file's path. */
static bool is_programs_database(struct sync *s, const struct location *at, char path[FULL_PATH_SIZE])
{
    paths_full(s, at->key, path);
    if (!S_ISREG(at->st.st_mode) || at->st.st_nlink != 1 || is_directory_member(path) || is_file_store(path)) {
        return false;
    }
    return names_is_member(path);
}

static bool is_stored(struct sync *s, const struct location *at)
{
    return has_table(s) &&
           sql_run(&s->store, "SELECT (mode, uid, gid) = (?, ?, ?) FROM database_owner WHERE path = ?", "iiik",
               (int64_t)at->st.st_mode, (int64_t)at->st.st_uid, (int64_t)at->st.st_gid, at->key);
}

void database_owners_store(struct sync *s, const struct location *at)
{
    char path[FULL_PATH_SIZE];

    if (!list_has(s->settings->exclusions, DATA_MODE_LINE)) {
        return;
    }
    if (at->st.st_mode == 0) {
        if (has_table(s) && sql_run(&s->store, "SELECT 1 FROM database_owner WHERE path = ?", "k", at->key)) {
            sql_begin_write(&s->store);
            sql_run(&s->store, "DELETE FROM database_owner WHERE path = ?", "k", at->key);
        }
        return;
    }
    if (is_programs_database(s, at, path) && !is_stored(s, at)) {
        sql_begin_write(&s->store);
        sql_script(&s->store, "CREATE TABLE IF NOT EXISTS database_owner(path BLOB PRIMARY KEY, mode, uid, gid)");
        sql_run(&s->store, "REPLACE INTO database_owner VALUES(?, ?, ?, ?)", "kiii", at->key, (int64_t)at->st.st_mode,
            (int64_t)at->st.st_uid, (int64_t)at->st.st_gid);
    }
}

/* The program's user may exchange the file meanwhile, so the one that was examined is changed through its descriptor. One with
 * O_PATH releases no locks when it is closed. */
static void apply(struct sync *s, struct location *at, mode_t mode, uid_t user, gid_t group)
{
    bool changes_owner = geteuid() == 0 && (at->st.st_uid != user || at->st.st_gid != group);
    char path[FULL_PATH_SIZE], link[sizeof "/proc/self/fd/-2147483648"];
    int fd;

    if (!changes_owner && (at->st.st_mode & ACCESSPERMS) == mode) {
        return;
    }
    fd = openat(at->parent, at->name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return;
    }
    if (fstat(fd, &at->st) == 0 && is_programs_database(s, at, path)) {
        snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
        (void)chmod(link, mode);
        if (changes_owner) {
            (void)!chown(link, user, group);
        }
        ownership_follow(path);
    }
    close(fd);
}

void database_owners_apply(struct sync *s)
{
    sqlite3_stmt *row = NULL;
    struct location at;

    if (list_has(s->stored.exclusions, DATA_MODE_LINE) && has_table(s)) {
        row = sql_query(&s->store, "SELECT path, mode, uid, gid FROM database_owner", "");
    }
    for (; row != NULL && sync_tend(s); row = sql_next(&s->store, row)) {
        if (paths_locate(s, sql_text(row, 0), &at)) {
            apply(s, &at, (mode_t)sqlite3_column_int64(row, 1) & ACCESSPERMS, (uid_t)sqlite3_column_int64(row, 2),
                (gid_t)sqlite3_column_int64(row, 3));
            close(at.parent);
        }
        skipped_catch(s, sql_text(row, 0), SKIP_LEFT);
    }
}
