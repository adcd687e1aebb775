/* A note is a symbolic link, because that is written in one step. Its text is TOKEN:COUNTER:PATH. */
#include "tools/files/pending.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vfs/util/ownership.h"
#include "vfs/util/placeholder.h"

#define HELD_BYTE ((off_t)1 << 62)
#define HASH_BASIS UINT64_C(14695981039346656037)
#define HASH_PRIME UINT64_C(1099511628211)
#define ATTEMPTS 8

const char *pending_name(const char *first, const char *path, const char *suffix, char out[PENDING_NAME_SIZE])
{
    uint64_t hash = HASH_BASIS;

    for (const char *c = path; *c != '\0'; c++) {
        hash = (hash ^ (unsigned char)*c) * HASH_PRIME;
    }
    return data_file(out, PENDING_NAME_SIZE, first, DATA_WRITES "/%016" PRIx64 "%s", hash, suffix);
}

bool pending_make_directory(const char *first)
{
    const char *dir = DATA_FILE(first, DATA_WRITES);

    if (mkdir(dir, 0700) != 0) {
        return errno == EEXIST;
    }
    ownership_inherit(dir);
    return true;
}

bool pending_begin(const char *first, const struct pending *p, int fd)
{
    short type = (fcntl(fd, F_GETFL) & O_ACCMODE) == O_RDONLY ? F_RDLCK : F_WRLCK;
    struct flock lock = {.l_type = type, .l_whence = SEEK_SET, .l_start = HELD_BYTE, .l_len = 1};
    char note[PENDING_NAME_SIZE], text[PENDING_NAME_SIZE];

    if (fcntl(fd, F_OFD_SETLK, &lock) != 0 && errno != EAGAIN) { /* EAGAIN: another writer holds it */
        return false;
    }
    if (first == NULL) {
        return true;
    }
    snprintf(text, sizeof text, "%" PRIu64 ":%" PRIu32 ":%s", p->token, p->counter, p->path);
    for (int i = 0; i < ATTEMPTS && pending_make_directory(first); i++) {
        if (symlink(text, pending_name(first, p->path, "", note)) == 0 || errno == EEXIST) {
            return true;
        }
    }
    return false;
}

bool pending_read(const char *note, struct pending *out)
{
    char text[PENDING_NAME_SIZE], *at = text;
    ssize_t n = readlink(note, text, sizeof text - 1);

    text[n > 0 ? n : 0] = '\0';
    out->token = strtoull(at, &at, 10);
    out->counter = *at == ':' ? (uint32_t)strtoul(at + 1, &at, 10) : 0;
    if (at[0] != ':' || at[1] != '/' || strlen(at + 1) > DATABASE_PATH_MAX) {
        return false;
    }
    memcpy(out->path, at + 1, strlen(at + 1) + 1);
    return true;
}

bool pending_is_held(const char *file)
{
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = HELD_BYTE, .l_len = 1};
    int fd = open(file, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    bool is_held;

    if (fd < 0) {
        return errno != ENOENT && errno != ELOOP && errno != ENOTDIR;
    }
    is_held = fcntl(fd, F_OFD_GETLK, &lock) != 0 || (lock.l_type != F_UNLCK && lock.l_start == HELD_BYTE);
    close(fd);
    return is_held;
}

bool pending_visit(const char *first, bool (*visit)(void *ctx, const struct pending *p), void *ctx)
{
    char name[PENDING_NAME_SIZE];
    DIR *stream = access(data_file(name, sizeof name, first, DATA_WRITES), F_OK) == 0 ? opendir(name) : NULL;
    const struct dirent *d;
    bool is_stopped = false;
    struct pending p;

    while (stream != NULL && !is_stopped && (d = readdir(stream)) != NULL) {
        is_stopped = strchr(d->d_name, '.') == NULL &&
                     pending_read(data_file(name, sizeof name, first, DATA_WRITES "/%s", d->d_name), &p) &&
                     visit(ctx, &p);
    }
    if (stream != NULL) {
        closedir(stream);
    }
    return is_stopped;
}

/* Other files that are written in place are not opened: the process would lose its locks on them. */
static bool is_replacement(void *first, const struct pending *p)
{
    char staged[PENDING_NAME_SIZE];

    if (access(pending_name(first, p->path, PENDING_STAGED, staged), F_OK) == 0) {
        return !pending_is_held(staged);
    }
    return placeholder_exists(p->path) && !pending_is_held(p->path);
}

bool pending_has_note(const char *first, const char *path)
{
    char note[PENDING_NAME_SIZE];
    struct stat st;

    return first != NULL && path != NULL && lstat(pending_name(first, path, "", note), &st) == 0;
}

bool pending_has_replacement(const char *first)
{
    return first != NULL && pending_visit(first, is_replacement, (void *)first);
}
