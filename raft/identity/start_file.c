#include "raft/identity/start_file.h"

#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <xxhash.h>

#include "vfs/paths/ownership.h"
#include "vfs/util/bytes.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"
#include "vfs/util/tree.h"

#define SERVICE_PREFIX DATA_STARTED "-"
#define AUXILIARY_PREFIX DATA_STARTED "+"
#define HASH_BYTES 8U
#define READ_TRIES 5

/* A record as a file has it. */
struct copies {
    struct start_records first, second;
    uint8_t slot[HASH_BYTES + START_RECORD_BYTES]; /* the second with its hash, and then zeros */
};

/* ---- writing ---- */

static const char *path_of(const char *dir, const struct start_record *record, char out[DATA_PATH_SIZE])
{
    const char *kind = record->field[START_KIND];
    const char *name = record->field[START_NAME] != NULL ? record->field[START_NAME] : "";

    snprintf(out, DATA_PATH_SIZE, "%s/%s%s%s%s", dir, start_kind_is_service(kind) ? SERVICE_PREFIX : AUXILIARY_PREFIX,
        kind, name[0] != '\0' ? "." : "", name);
    return out;
}

static uint64_t hash_of(const struct start_records *copy)
{
    return XXH3_64bits(copy->bytes, copy->size);
}

static bool encode(struct start_record record, struct copies *out)
{
    if (!start_records_add(&out->second, &record)) {
        return false;
    }
    put64(out->slot, hash_of(&out->second));
    memcpy(out->slot + HASH_BYTES, out->second.bytes, out->second.size);
    record.field[START_STATUS] = "";
    return start_records_add(&out->first, &record);
}

static bool lock(int fd)
{
    return fcntl(fd, F_OFD_SETLK, &(struct flock){.l_type = F_WRLCK}) == 0;
}

/* Opens the file of an earlier process, if there is one, because a full disk has no room for another. False: that
 * process still runs. */
static bool take_over(struct start_file *file)
{
    int fd = fd_high(open(file->path, O_RDWR | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
    struct stat st;

    if (fd >= 0 && !lock(fd)) {
        close(fd);
        return false;
    }

    /* A file with a second name may be anybody's, so it is only replaced. */
    file->is_open = fd >= 0 && fstat(fd, &st) == 0 && S_ISREG(st.st_mode) && st.st_nlink == 1;
    file->fd = fd;
    if (!file->is_open) {
        fd_close(fd);
    }
    return true;
}

/* Writes both copies under a temporary name, and renames that. After a failure the old file stays. */
static void replace(struct start_file *file, const char *dir, const struct copies *c)
{
    const char *fresh = DATA_IN(dir, DATA_STARTED ".new");
    int fd;

    unlink(fresh);
    fd = ownership_open(fresh, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC);
    if (fd < 0) {
        return;
    }

    /* The lock shows that this process is alive, so the file must have it before it gets its name. */
    if (!fd_write_all(fd, c->first.bytes, c->first.size, 0) ||
        !fd_write_all(fd, c->slot, sizeof c->slot, START_RECORD_BYTES) || !lock(fd) || rename(fresh, file->path) != 0) {
        unlink(fresh);
        close(fd);
        return;
    }
    if (file->is_open) {
        close(file->fd);
    }
    file->is_open = true;
    file->fd = fd;
    file->first_hash = hash_of(&c->first);
    file->second_hash = hash_of(&c->second);
}

/* Writers share the temporary name, so they take turns. One that finds the lock taken tries again at its next write. */
static void replace_in_turn(struct start_file *file, const char *dir, const struct copies *c)
{
    int turn = ownership_open(DATA_IN(dir, DATA_STARTED), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC);

    if (turn < 0) {
        return;
    }
    if (flock(turn, LOCK_EX | LOCK_NB) == 0 && (file->is_open || take_over(file))) {
        replace(file, dir, c);
    }
    flock(turn, LOCK_UN); /* a child that was forked meanwhile has the descriptor too */
    close(turn);
}

bool start_file_write(struct start_file *file, const char *dir, const struct start_record *record)
{
    struct copies *c = calloc(1, sizeof *c);
    bool is_written;

    if (c == NULL || !encode(*record, c)) {
        free(c);
        return false;
    }
    if (file->first_hash != hash_of(&c->first)) {
        path_of(dir, record, file->path);
        replace_in_turn(file, dir, c);
    }
    is_written = file->is_open && (file->second_hash == hash_of(&c->second) ||
                                      fd_write_all(file->fd, c->slot, HASH_BYTES + c->second.size, START_RECORD_BYTES));
    file->second_hash = is_written ? hash_of(&c->second) : 0;
    free(c);
    return is_written;
}

/* The lock's length is the time, by clock_ms(), until which the record counts. Without an end it counts for ever. */
void start_file_renew(struct start_file *file, unsigned for_ms)
{
    off_t until_ms = (off_t)(clock_ms() + for_ms);

    if (file->is_open) {
        (void)fcntl(file->fd, F_OFD_SETLK, &(struct flock){.l_type = F_WRLCK, .l_len = until_ms});
        (void)fcntl(file->fd, F_OFD_SETLK, &(struct flock){.l_type = F_UNLCK, .l_start = until_ms});
    }
}

void start_file_remove(struct start_file *file)
{
    if (file->is_open) {
        unlink(file->path);
        close(file->fd);
    }
    *file = (struct start_file){.is_open = false};
}

void start_file_remove_if_stopped(const char *dir, const struct start_record *record)
{
    struct start_file file = {.is_open = false};

    /* The record is read from a file, so its names are not trusted to stay within the directory. */
    if (strchr(path_of(dir, record, file.path) + strlen(dir) + 1, '/') == NULL && take_over(&file)) {
        start_file_remove(&file);
    }
}

/* ---- reading ---- */

/* Is the process that wrote this record still running? It keeps the file locked. A file that has just been replaced has
 * lost its name and its lock. Only a living process replaces one. */
static bool is_alive(int fd, const char *path)
{
    struct flock held = {.l_type = F_RDLCK};
    struct stat opened, named;

    if (fcntl(fd, F_OFD_GETLK, &held) == 0 && held.l_type != F_UNLCK) {
        return held.l_len == 0 || clock_ms() < (uint64_t)held.l_len;
    }
    return fstat(fd, &opened) == 0 && (stat(path, &named) != 0 || named.st_ino != opened.st_ino);
}

/* Reads the record at this place in the file, and returns its size, or 0. */
static size_t read_copy(int fd, off_t at, struct start_records *scratch, struct start_record *out)
{
    ssize_t n = pread(fd, scratch->bytes, START_RECORD_BYTES, at);
    size_t size = 0;

    scratch->size = n > 0 ? (size_t)n : 0;
    return start_records_next(scratch, &size, out) ? size : 0;
}

/* Reads the second copy, or else the first. A file of version 0.8.0 has only that. */
static bool read_record(int fd, struct start_records *scratch, struct start_record *out)
{
    uint8_t hash[HASH_BYTES];

    for (int i = 0; i < READ_TRIES && pread(fd, hash, sizeof hash, START_RECORD_BYTES) == sizeof hash; i++) {
        size_t size = read_copy(fd, START_RECORD_BYTES + HASH_BYTES, scratch, out);

        if (size != 0 && XXH3_64bits(scratch->bytes, size) == get64(hash)) {
            return true;
        }
    }
    return read_copy(fd, 0, scratch, out) != 0;
}

/* Adds the record in one file to `out`, with a state that says whether its process is alive. */
static void load_file(const char *path, struct start_records *scratch, struct start_records *out)
{
    int fd = fd_high(open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
    struct start_record record;

    if (fd >= 0 && read_record(fd, scratch, &record)) {
        record.field[START_STATE] = is_alive(fd, path) ? START_ALIVE : START_STOPPED;
        (void)start_records_add(out, &record);
    }
    fd_close(fd);
}

static void load_files(const char *dir, const char *prefix, struct start_records *out)
{
    struct start_records *scratch = malloc(sizeof *scratch);
    struct dir_reader d = {.stream = scratch != NULL ? opendir(dir) : NULL};

    out->size = 0;
    while (dir_read(&d, true)) {
        if (strncmp(d.name, prefix, strlen(prefix)) == 0) {
            load_file(DATA_IN(dir, d.name), scratch, out);
        }
    }
    free(scratch);
}

void start_records_load(const char *dir, struct start_records *out)
{
    load_files(dir, SERVICE_PREFIX, out);
}

void start_records_load_auxiliary(const char *dir, struct start_records *out)
{
    load_files(dir, AUXILIARY_PREFIX, out);
}
