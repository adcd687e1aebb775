/* new_file - a file that gets its name only when it is complete and on disk.
 *
 * Until then it has no name, so nothing is left if the process is killed. On a file system that cannot do that, such as
 * NFS, it has a temporary name that begins with a dot. */
#ifndef DUST_TOOLS_ARCHIVE_NEW_FILE_H
#define DUST_TOOLS_ARCHIVE_NEW_FILE_H

#include <limits.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "vfs/util/err.h"

struct new_file {
    int fd;
    const char *path;         /* borrowed */
    char temporary[PATH_MAX]; /* empty: it has no name */
};

/* DUST_NOTFOUND: the directory does not exist. After a failure there is nothing to close. */
int new_file_open(struct new_file *f, const char *path, mode_t mode, struct err *e);

/* What lies beyond the end of the file is zeros. */
int new_file_read(const struct new_file *f, uint64_t offset, uint8_t *out, size_t len, struct err *e);

int new_file_write(struct new_file *f, const void *data, size_t len, uint64_t offset, struct err *e);

/* Flushes the file and names it. DUST_EXISTS: the name is taken, and `replace` is false. */
int new_file_publish(struct new_file *f, bool replace, struct err *e);

/* Discards the file unless it was published. */
void new_file_close(struct new_file *f);

/* Flushes the directory that holds `path`. */
int flush_directory_of(const char *path, struct err *e);

#endif
