/* file_tests - simple questions about what is at a path. Any thread. */
#ifndef DUST_VFS_UTIL_FILE_TESTS_H
#define DUST_VFS_UTIL_FILE_TESTS_H

#include <dirent.h>
#include <string.h>
#include <sys/stat.h>

#include "vfs/util/fd.h"

#define SQLITE_MAGIC "SQLite format 3"

/* A symbolic link counts, wherever it leads. */
static inline bool file_exists(const char *path)
{
    struct stat st;

    return lstat(path, &st) == 0;
}

/* 0 if there is no such file. */
static inline ino_t file_inode(const char *path)
{
    struct stat st;

    return stat(path, &st) == 0 ? st.st_ino : 0;
}

/* 0 if there is no such file. */
static inline off_t file_bytes(const char *path)
{
    struct stat st;

    return stat(path, &st) == 0 ? st.st_size : 0;
}

static inline bool file_is_directory(const char *path)
{
    struct stat st;

    return stat(path, &st) == 0 && S_ISDIR(st.st_mode);
}

/* Is it a file, or a directory that is not empty? */
static inline bool file_has_data(const char *path)
{
    DIR *stream = opendir(path);
    unsigned n = 0;

    if (stream == NULL) {
        return access(path, F_OK) == 0;
    }
    while (n <= 2 && readdir(stream) != NULL) {
        n++;
    }
    closedir(stream);
    return n > 2;
}

/* It opens and closes the file, which releases this process's locks on it. */
static inline bool file_has_sqlite_header(const char *path)
{
    char magic[sizeof SQLITE_MAGIC];

    return fd_read_start(path, O_NOFOLLOW | O_NONBLOCK, magic, sizeof magic) == sizeof magic &&
           memcmp(magic, SQLITE_MAGIC, sizeof magic) == 0;
}

#endif
