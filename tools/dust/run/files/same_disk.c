#include "tools/dust/run/files/same_disk.h"

#include <fcntl.h>
#include <stdio.h>

#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/kept_edits.h"
#include "tools/dust/run/files/paths.h"
#include "vfs/paths/patterns.h"
#include "vfs/util/tree.h"

#define SEARCH_DEPTH 32U

int64_t same_disk_birth_of(int directory, const char *name)
{
    struct statx st;

    if (statx(directory, name, AT_SYMLINK_NOFOLLOW, STATX_BTIME, &st) != 0 || (st.stx_mask & STATX_BTIME) == 0) {
        return 0;
    }
    return nanoseconds_of((struct timespec){st.stx_btime.tv_sec, st.stx_btime.tv_nsec});
}

void same_disk_remember(struct sync *s, const char *name, const char *path)
{
    sql_run(&s->manifest, "REPLACE INTO birth VALUES(?, ?)", "ti", name, same_disk_birth_of(AT_FDCWD, path));
}

enum fate { FATE_MISSING, FATE_REPLACED, FATE_SAME };

/* Finds out whether a recorded file is still the same one. A file system hands out the same inode numbers again, so the
 * file also has to be older than its record. */
static enum fate fate_of(const char *path, int64_t inode, int64_t recorded_ctime_ns)
{
    int64_t birth_ns;
    struct stat st;

    if (lstat(path, &st) != 0) {
        return FATE_MISSING;
    }
    birth_ns = same_disk_birth_of(AT_FDCWD, path);
    if (birth_ns == 0) {
        birth_ns = nanoseconds_of(st.st_ctim);
    }
    return (int64_t)st.st_ino == inode && birth_ns <= recorded_ctime_ns ? FATE_SAME : FATE_REPLACED;
}

bool same_disk_has_same_file(struct sync *s, const char *key, const char *path)
{
    sqlite3_stmt *row = sql_query(&s->manifest, "SELECT inode, ctime FROM record WHERE path = ?", "k", key);
    bool is_same =
        row != NULL && fate_of(path, sqlite3_column_int64(row, 0), sqlite3_column_int64(row, 1)) == FATE_SAME;

    sqlite3_reset(row);
    return is_same;
}

/* Is this name, or the first of this path, one that `rm -r *` leaves, or that a new file system has? */
static bool survives_emptying(const char *name)
{
    return name[0] == '.' || path_below(LOST_AND_FOUND, name) != NULL;
}

static enum tree_step stop_at_survivor(void *sync, const char *path, enum tree_kind kind)
{
    struct sync *s = sync;
    int64_t birth_ns = same_disk_birth_of(AT_FDCWD, path);
    struct stat st;

    if (survives_emptying(patterns_file_name(path)) || birth_ns == 0 || lstat(path, &st) != 0) {
        return TREE_NEXT;
    }
    if (sql_run(
            &s->manifest, "SELECT 1 FROM record WHERE inode = ? AND ctime >= ?", "ii", (int64_t)st.st_ino, birth_ns)) {
        return TREE_STOP;
    }
    if (kind == TREE_FILE && names_is_member(path) &&
        sql_run(&s->manifest, "SELECT time > ? FROM stop", "i", birth_ns)) {
        return TREE_STOP;
    }
    return TREE_ENTER;
}

/* Looks for what the records' paths do not lead to: a recorded file under a new name, or a database that was there when the last holder
 * stopped (deletions.h). One that the member has fetched again is younger. */
static bool has_other_survivor(struct sync *s, const char *directory)
{
    return sql_run(&s->manifest, "SELECT 1 FROM stop WHERE seq = ?", "i", s->local.seq) &&
           tree_walk(directory, SEARCH_DEPTH, stop_at_survivor, s);
}

/* What has become of the recorded paths below a directory. */
struct fates {
    bool has_same, has_missing;
};

/* It ends at the first path that is the same. */
static struct fates find_fates(struct sync *s, const char *key, const char *directory, bool counts_hidden)
{
    sqlite3_stmt *row = sql_query(&s->manifest, "SELECT path, inode, ctime FROM record WHERE " BELOW_KEY, "k", key);
    struct fates found = {.has_same = false};
    char path[2 * PATH_MAX];

    for (; row != NULL && !found.has_same; row = sql_next(&s->manifest, row)) {
        const char *below = sql_text(row, 0) + strlen(key) + 1;
        enum fate fate;

        if (!counts_hidden && survives_emptying(below)) {
            continue;
        }
        snprintf(path, sizeof path, "%s/%s", directory, below);
        fate = fate_of(path, sqlite3_column_int64(row, 1), sqlite3_column_int64(row, 2));
        found.has_same = fate == FATE_SAME;
        found.has_missing = found.has_missing || fate == FATE_MISSING;
    }
    sqlite3_reset(row);
    return found;
}

bool same_disk_is_emptied(struct sync *s, const char *key, const char *directory)
{
    struct fates found = find_fates(s, key, directory, false);

    return found.has_missing && !found.has_same && !has_other_survivor(s, directory);
}

/* Judges a directory by its files: one that is still the same proves that the directory is. The directory may have been
 * emptied in place. An editor replaces files too, but loses none. */
static enum disk judge_content(struct sync *s, const char *name, const char *directory)
{
    char key[ROOT_KEY_LENGTH + 1];
    struct fates found;

    sync_directory_key(name, key);
    found = find_fates(s, key, directory, true);
    if (found.has_same) {
        return DISK_SAME;
    }
    if (!found.has_missing) {
        return DISK_DOUBTFUL;
    }
    return has_other_survivor(s, directory) ? DISK_SAME : DISK_NEW;
}

enum disk same_disk_check(struct sync *s, const char *name, const char *path)
{
    int64_t remembered_ns = sql_run(&s->manifest, "SELECT time FROM birth WHERE name = ?", "t", name);
    bool is_seeded = sql_run(&s->store, "SELECT 1 FROM seeded WHERE name = ?", "t", name);
    int64_t birth_ns = same_disk_birth_of(AT_FDCWD, path);

    if (remembered_ns != 0 && birth_ns != 0 && birth_ns != remembered_ns) {
        return DISK_NEW;
    }
    /* While the directory is not replicated, the program may replace all that is in it. So may the operator in a pause. */
    return is_seeded && !kept_edits_apply(s) ? judge_content(s, name, path) : DISK_SAME;
}
