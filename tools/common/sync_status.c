#include "tools/common/sync_status.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <stdio.h>
#include <unistd.h>

#include "vfs/util/clock.h"
#include "vfs/util/data_dir.h"
#include "vfs/util/ownership.h"
#include "vfs/util/sync_names.h"
#include "vfs/util/tree.h"

#define SUFFIX ".status"

static const char *path_of(const char *first, const char *lock, char out[DATA_PATH_SIZE])
{
    return data_file(out, DATA_PATH_SIZE, first, SYNC_FILE_PREFIX "%s" SUFFIX, lock);
}

/* Writes the status to this process's file if it has changed. The first call creates and locks the file. */
void sync_status_write(struct sync_status_file *file, const char *first, const struct sync_status *status)
{
    char path[DATA_PATH_SIZE];

    if (!file->is_open) {
        /* The lock lasts as long as the descriptor, and shows readers that the writer is alive. */
        file->fd = ownership_open(path_of(first, status->lock, path), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC);
        file->is_open = file->fd >= 0 && fcntl(file->fd, F_OFD_SETLK, &(struct flock){.l_type = F_WRLCK}) == 0;
        if (file->fd >= 0 && !file->is_open) {
            close(file->fd);
        }
    }
    if (file->is_open && memcmp(&file->written, status, sizeof *status) != 0 &&
        pwrite(file->fd, status, sizeof *status, 0) == sizeof *status) {
        file->written = *status;
    }
}

void sync_status_remove(struct sync_status_file *file, const char *first, const char *lock)
{
    if (file->is_open) {
        unlink(path_of(first, lock, (char[DATA_PATH_SIZE]){0}));
        close(file->fd);
        *file = (struct sync_status_file){.is_open = false};
    }
}

/* Reads a status file. Returns false unless it is whole, and its writer still holds the lock. */
static bool read_status(int directory, const char *name, struct sync_status *out)
{
    int fd = openat(directory, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    struct flock lock = {.l_type = F_RDLCK};
    bool is_read;

    if (fd < 0) {
        return false;
    }
    is_read = fcntl(fd, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK && read(fd, out, sizeof *out) == sizeof *out;
    close(fd);

    /* The file is not trusted to end its strings. */
    out->lock[sizeof out->lock - 1] = out->problem[sizeof out->problem - 1] = '\0';
    out->costliest[sizeof out->costliest - 1] = out->set_aside[sizeof out->set_aside - 1] = '\0';
    out->directories[sizeof out->directories - 1] = '\0';
    return is_read;
}

/* Calls `visit` with the status of each running `dust run --files` of this member. */
void sync_status_visit(const char *first, void (*visit)(void *ctx, const struct sync_status *status), void *ctx)
{
    struct dir_reader d = {.stream = opendir(DATA_DIR(first))};
    struct sync_status status;

    while (dir_read(&d, true)) {
        if (fnmatch(SYNC_FILE_PREFIX "*" SUFFIX, d.name, 0) == 0 && read_status(dirfd(d.stream), d.name, &status)) {
            visit(ctx, &status);
        }
    }
}

static void add_to_summary(void *ctx, const struct sync_status *status)
{
    struct sync_summary *sum = ctx;
    long long lag_ms = (long long)(clock_ms() - status->behind_since_ms);
    size_t n = strlen(sum->directories);

    sum->n_locks++;
    sum->n_files += (long long)status->n_files;
    sum->bytes += (long long)status->bytes;
    if (status->behind_since_ms != 0 && lag_ms > sum->lag_ms) {
        sum->lag_ms = lag_ms;
    }
    snprintf(sum->directories + n, sizeof sum->directories - n, "%s", status->directories);
}

struct sync_summary sync_status_sum(const char *first)
{
    struct sync_summary sum = {.n_locks = 0};

    sync_status_visit(first, add_to_summary, &sum);
    return sum;
}
