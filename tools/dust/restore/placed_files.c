/* The list has a line for each database: its stamp, a space, and its name. */
#include "tools/dust/restore/placed_files.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/util/folder.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/relative_path.h"
#include "vfs/paths/pack_files.h"
#include "vfs/paths/partial.h"
#include "vfs/paths/path_kind.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_tests.h"

#define SIZE (2 * PATH_MAX)
#define STAMP_SIZE 96

static const char *list_of(const char *work, char out[SIZE])
{
    snprintf(out, SIZE, "%s/placed", work);
    return out;
}

/* Identifies a file and its content. The restore itself writes to a store, and no program does. */
static const char *stamp_of(const struct stat *st, const char *name, char out[STAMP_SIZE])
{
    if (is_file_store(name)) {
        snprintf(out, STAMP_SIZE, "%ju", (uintmax_t)st->st_ino);
    } else {
        snprintf(out, STAMP_SIZE, "%ju,%jd,%jd.%ld", (uintmax_t)st->st_ino, (intmax_t)st->st_size,
            (intmax_t)st->st_mtim.tv_sec, st->st_mtim.tv_nsec);
    }
    return out;
}

int placed_files_note(const struct restored *r, const char *work, struct err *e)
{
    char path[SIZE], file[SIZE], stamp[STAMP_SIZE];
    FILE *list = fopen(list_of(work, path), "wxe");
    bool is_written = list != NULL;
    struct stat st;

    for (const struct restored_file *f = r->files; is_written && f < r->files + r->n; f++) {
        snprintf(file, sizeof file, "%s/%" PRIu64, work, f->id);
        is_written = lstat(file, &st) == 0 && fprintf(list, "%s %s\n", stamp_of(&st, f->name, stamp), f->name) > 0;
    }
    is_written = is_written && fflush(list) == 0 && fsync(fileno(list)) == 0;
    stream_close(list);
    return is_written ? folder_flush_parent(path, e) : err_sys(e, errno, "cannot write %s", path);
}

int placed_files_keep(const char *work, struct err *e)
{
    char path[SIZE];

    if (unlink(list_of(work, path)) != 0) {
        return err_sys(e, errno, "cannot delete %s", path);
    }
    return folder_flush_parent(path, e);
}

/* Reads the next line. `is_untouched`: the file is missing, or as the restore has left it. */
static bool read_entry(FILE *list, const char *dir, char path[SIZE], bool *is_untouched)
{
    char line[STAMP_SIZE + DATABASE_NAME_MAX + 2], stamp[STAMP_SIZE], wal[SIZE + 8], *name;
    struct stat st;

    if (fgets(line, sizeof line, list) == NULL || (name = strchr(line, ' ')) == NULL || strchr(name, '\n') == NULL) {
        return false;
    }
    *name++ = '\0';
    name[strcspn(name, "\n")] = '\0';
    snprintf(path, SIZE, "%s/%s", dir, name);
    snprintf(wal, sizeof wal, "%s-wal", path);
    if (lstat(path, &st) != 0) {
        *is_untouched = errno == ENOENT;
    } else {
        *is_untouched = strcmp(stamp_of(&st, name, stamp), line) == 0 && !is_member(path) && !file_exists(wal);
    }
    return true;
}

/* Another user's list is not believed, because he could have root delete any file with it. */
static FILE *open_own_list(const char *work)
{
    int fd = open(list_of(work, (char[SIZE]){0}), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    struct stat st;
    FILE *list = fd >= 0 && fstat(fd, &st) == 0 && st.st_uid == geteuid() && st.st_nlink == 1 ? fdopen(fd, "r") : NULL;

    if (list == NULL) {
        fd_close(fd);
    }
    return list;
}

/* Deletes a database, with what the restore may have left beside it. */
static void delete_database(const char *path)
{
    static const char *const suffixes[] = {"-journal", RESTORED_SUFFIX};
    char beside[SIZE + sizeof RESTORED_SUFFIX];

    for (size_t i = 0; i < sizeof suffixes / sizeof suffixes[0]; i++) {
        snprintf(beside, sizeof beside, "%s%s", path, suffixes[i]);
        partial_delete_tree(beside);
    }
    unlink(path);
}

void placed_files_take_back(const char *work)
{
    char dir[PATH_MAX], path[SIZE];
    FILE *list = open_own_list(work);
    bool is_untouched = true;

    if (list == NULL) {
        return;
    }
    parent_path(work, dir);
    while (is_untouched && read_entry(list, dir, path, &is_untouched)) {
    }
    if (is_untouched && fseek(list, 0, SEEK_SET) == 0) {
        while (read_entry(list, dir, path, &is_untouched) && is_untouched) {
            delete_database(path);
        }
    }
    fclose(list);
}
