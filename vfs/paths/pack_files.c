#include "vfs/paths/pack_files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdio.h>
#include <sys/file.h>
#include <unistd.h>

#include "vfs/paths/data_dir.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/fd.h"
#include "vfs/util/off_stack.h"

/* The number 0 marks a copy that was only in the way, and may belong to a backup. */
#define DROPPED_PATTERN "-dropped-[1-9]*"
#define ANY_PACK_PATTERN FILE_PACK_SIGN "*" FILE_STORE_SUFFIX

/* The length of the path up to the end of the lock's name. */
static int stem_length(const char *part)
{
    const char *sign = strstr(patterns_file_name(part), FILE_PACK_SIGN);

    return (int)(sign != NULL ? (size_t)(sign - part) : strlen(part) - strlen(FILE_STORE_SUFFIX));
}

/* Visits the files whose paths are the first `length` bytes of `part`, and then a match of the pattern. */
static int visit_matches(
    const char *part, int length, const char *pattern, int (*visit)(const char *path, void *ctx), void *ctx)
{
    const char *name = patterns_file_name(part);
    int directory_length = (int)(name - part), result = 0;
    size_t name_length = (size_t)(length - directory_length);
    OFF_STACK(char, path, PATH_MAX);
    const struct dirent *d;
    DIR *stream;

    snprintf(path, PATH_MAX, "%.*s.", directory_length, part);
    stream = opendir(path);
    if (stream == NULL) {
        return 0;
    }
    while (result == 0 && (d = readdir(stream)) != NULL) {
        if (strncmp(d->d_name, name, name_length) == 0 && fnmatch(pattern, d->d_name + name_length, 0) == 0) {
            snprintf(path, PATH_MAX, "%.*s%s", directory_length, part, d->d_name);
            result = visit(path, ctx);
        }
    }
    closedir(stream);
    return result;
}

int pack_files_visit(const char *index, int (*visit)(const char *pack, void *ctx), void *ctx)
{
    return visit_matches(index, stem_length(index), ANY_PACK_PATTERN, visit, ctx);
}

static int copy_unless_journal(const char *path, void *out)
{
    if (strstr(patterns_file_name(path), "-journal") != NULL) {
        return 0;
    }
    snprintf(out, PATH_MAX, "%s", path);
    return 1;
}

bool pack_files_find_dropped(const char *pack, char out[PATH_MAX])
{
    return visit_matches(pack, (int)strlen(pack), DROPPED_PATTERN, copy_unless_journal, out) != 0;
}

/* Returns a descriptor, or -1. */
static int lock_store(const char *part, int operation)
{
    OFF_STACK(char, directory, PATH_MAX);
    int fd;

    snprintf(directory, PATH_MAX, "%.*s" FILE_STORE_SUFFIX DATA_SUFFIX, stem_length(part), part);
    fd = open(directory, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd >= 0 && flock(fd, operation) != 0) {
        int errnum = errno;

        close(fd);
        errno = errnum;
        return -1;
    }
    return fd;
}

static int delete_file(const char *path, void *unused)
{
    (void)unused;
    unlink(path);
    return 0;
}

void pack_files_delete_dropped(const char *part)
{
    int lock = lock_store(part, LOCK_EX | LOCK_NB);

    /* Without the index's data directory, the whole store has been dropped. */
    if (lock >= 0 || errno == ENOENT) {
        visit_matches(part, stem_length(part), ANY_PACK_PATTERN DROPPED_PATTERN, delete_file, NULL);
    }
    fd_close(lock);
}

int pack_files_keep_dropped(const char *index)
{
    return lock_store(index, LOCK_SH);
}
