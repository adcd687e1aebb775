#include "tools/file_replication/same_disk.h"

#include <fcntl.h>
#include <stdio.h>

#include "tools/file_replication/kept_edits.h"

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

/* Judges a directory by its files: one that is still the same proves that the directory is. The directory may have been
 * emptied in place. An editor replaces files too, but loses none. */
static enum disk judge_content(struct sync *s, const char *name, const char *directory)
{
    char key[ROOT_KEY_LENGTH + 1], path[2 * PATH_MAX];
    bool lacks_any = false;
    sqlite3_stmt *row;

    sync_directory_key(name, key);
    row = sql_query(&s->manifest, "SELECT path, inode, ctime FROM record WHERE " BELOW_KEY, "k", key);
    for (; row != NULL; row = sql_next(&s->manifest, row)) {
        enum fate fate;

        snprintf(path, sizeof path, "%s%s", directory, sql_text(row, 0) + ROOT_KEY_LENGTH);
        fate = fate_of(path, sqlite3_column_int64(row, 1), sqlite3_column_int64(row, 2));
        if (fate == FATE_SAME) {
            sqlite3_reset(row);
            return DISK_SAME;
        }
        lacks_any = lacks_any || fate == FATE_MISSING;
    }
    return lacks_any ? DISK_NEW : DISK_DOUBTFUL;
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
