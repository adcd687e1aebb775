/* A note is a symbolic link, because that is written in one step. Its text is TOKEN:COUNTER,RUN,WRITER:PATH. Version
 * 0.4.0 writes it without the two pids. */
#include "tools/dust/run/database_file/pending.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/run/database_file/names.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/placeholder.h"
#include "vfs/util/byte_lock.h"
#include "vfs/util/tree.h"

#define HELD_BYTE ((off_t)1 << 62)
#define HELD_BYTES 1024 /* each writer locks one */
#define ATTEMPTS 8

const char *pending_name(const char *first, const char *path, const char *suffix, char out[PENDING_NAME_SIZE])
{
    return data_file(out, PENDING_NAME_SIZE, first, DATA_WRITES "/%016" PRIx64 "%s", names_hash(path), suffix);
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

/* If every byte is taken, as under a lock on the whole file, the writer goes on without one. */
int pending_hold(int fd)
{
    short type = (fcntl(fd, F_GETFL) & O_ACCMODE) == O_RDONLY ? F_RDLCK : F_WRLCK;

    for (int slot = 0; slot < HELD_BYTES; slot++) {
        if (byte_lock(fd, type, HELD_BYTE + slot, 1)) {
            return slot;
        }
        if (errno != EAGAIN) {
            return -1;
        }
    }
    return 0;
}

static bool create_note(const struct pending *p, const char *name)
{
    char text[PENDING_NAME_SIZE];

    snprintf(text, sizeof text, "%" PRIu64 ":%" PRIu32 ",%d,%d:%s", p->token, p->counter, p->run, p->writer, p->path);
    return symlink(text, name) == 0;
}

bool pending_write(const char *first, const struct pending *p)
{
    char note[PENDING_NAME_SIZE], next[PENDING_NAME_SIZE];

    unlink(pending_name(first, p->path, ".new", next));
    return create_note(p, next) && rename(next, pending_name(first, p->path, "", note)) == 0;
}

/* Marks a file as being written in place. The lock comes before the note, so that an empty file is never taken for a
 * complete one. */
bool pending_begin(const char *first, const struct pending *p, int fd)
{
    char note[PENDING_NAME_SIZE];

    if (pending_hold(fd) < 0) {
        return false;
    }

    /* Without a member, there is no directory for the note. */
    if (first == NULL) {
        return true;
    }

    /* Another process may remove the empty directory before the note is in it. */
    for (int i = 0; i < ATTEMPTS && pending_make_directory(first); i++) {
        if (create_note(p, pending_name(first, p->path, "", note)) || errno == EEXIST) {
            return true;
        }
    }
    return false;
}

bool pending_read(const char *note, struct pending *out)
{
    char text[PENDING_NAME_SIZE], *at = text;
    ssize_t n = readlink(note, text, sizeof text - 1);
    struct stat st;

    if (n > 0 && getenv(OWN_NOTES_VARIABLE) != NULL && (lstat(note, &st) != 0 || st.st_uid != 0)) {
        return false;
    }
    text[n > 0 ? n : 0] = '\0';
    out->token = strtoull(at, &at, 10);
    out->counter = *at == ':' ? (uint32_t)strtoul(at + 1, &at, 10) : 0;
    out->run = *at == ',' ? (pid_t)strtol(at + 1, &at, 10) : 0;
    out->writer = *at == ',' ? (pid_t)strtol(at + 1, &at, 10) : 0;
    if (at[0] != ':' || at[1] != '/' || strlen(at + 1) > DATABASE_PATH_MAX) {
        return false;
    }
    memcpy(out->path, at + 1, strlen(at + 1) + 1);
    return true;
}

bool pending_is_held(const char *file)
{
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = HELD_BYTE, .l_len = HELD_BYTES};
    int fd = open(file, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    bool is_held;

    if (fd < 0) {
        return errno != ENOENT && errno != ELOOP && errno != ENOTDIR;
    }
    is_held = fcntl(fd, F_OFD_GETLK, &lock) != 0 || (lock.l_type != F_UNLCK && lock.l_start >= HELD_BYTE);
    close(fd);
    return is_held;
}

bool pending_is_held_by(int fd, int slot)
{
    return byte_lock_conflicts(fd, F_WRLCK, HELD_BYTE + slot, 1);
}

/* Reads each note in the member's directory of writes, and passes it to `visit`. Names with a dot are other files, such
 * as staging files and sockets. */
bool pending_visit(const char *first, bool (*visit)(void *ctx, const struct pending *p), void *ctx)
{
    char name[PENDING_NAME_SIZE];
    DIR *stream = access(data_file(name, sizeof name, first, DATA_WRITES), F_OK) == 0 ? opendir(name) : NULL;
    bool is_stopped = false;
    struct pending p;

    for (struct dir_reader d = {.stream = stream}; dir_read(&d, !is_stopped);) {
        is_stopped = strchr(d.name, '.') == NULL &&
                     pending_read(data_file(name, sizeof name, first, DATA_WRITES "/%s", d.name), &p) && visit(ctx, &p);
    }
    return is_stopped;
}

/* Other files that are written in place are not opened: the process would lose its locks on them. */
static bool is_replacement(void *first, const struct pending *p)
{
    char staged[PENDING_NAME_SIZE];

    if (access(pending_name(first, p->path, PENDING_STAGED, staged), F_OK) == 0) {
        return !pending_is_held(staged) && !pending_is_watched(staged);
    }
    return placeholder_exists(p->path) && !pending_is_held(p->path);
}

bool pending_has_note(const char *first, const char *path)
{
    char note[PENDING_NAME_SIZE];
    struct stat st;

    return first != NULL && path != NULL && lstat(pending_name(first, path, "", note), &st) == 0;
}

static bool is_written_in_place(const char *first, const char *path)
{
    char name[PENDING_NAME_SIZE];

    return pending_has_note(first, path) && access(pending_name(first, path, PENDING_STAGED, name), F_OK) != 0 &&
           access(pending_name(first, path, PENDING_PARTIAL, name), F_OK) != 0;
}

bool pending_needs_settling(const char *first, const char *path)
{
    return is_written_in_place(first, path) || pending_visit(first, is_replacement, (void *)first);
}
