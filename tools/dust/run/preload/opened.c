#include "tools/dust/run/preload/opened.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/run/database_file/helper.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/database_file/pending.h"
#include "tools/dust/run/database_file/snapshot.h"
#include "tools/dust/run/preload/program.h"
#include "vfs/format/mark.h"
#include "vfs/paths/open_sign.h"
#include "vfs/paths/untrapped.h"
#include "vfs/store/head_facts.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define ENTRIES 64
#define SMALL_BYTES (16 << 20) /* a system call that this library does not see can read only a finished snapshot */
#define NEW_MS 1000U           /* zstd asks for the size by the path, while another thread has begun to read */
#define TAG SIGURG             /* for F_SETSIG, which has no effect without a lease */

enum state { FREE, CLAIMED, SNAPSHOT, REAL, INHERITED, WRITING };

static struct entry {
    _Atomic enum state state;
    int fd;
    dev_t device; /* of what the descriptor leads to */
    ino_t inode;
    struct stat shown;
    bool may_write, has_tag, is_unused;
    uint64_t opened_ms;
    int source;  /* a readable descriptor of a helper's unfinished snapshot, or -1 */
    int lock_fd; /* the real file, for flock(); -1 until then */
    char path[PATH_SIZE];
} entries[ENTRIES];

_Atomic unsigned long long opened_bits;

/* ---- the table ---- */

/* Returns whether the descriptor still leads to the file that the entry describes. */
static bool is_valid(const struct entry *e)
{
    struct stat st;

    if (fstat(e->fd, &st) != 0) {
        return false;
    }
    if (!e->has_tag || st.st_dev != e->shown.st_dev || st.st_ino != e->shown.st_ino) {
        return st.st_dev == e->device && st.st_ino == e->inode;
    }
    return fcntl(e->fd, F_GETSIG) == TAG;
}

/* See "a child of vfork()" in opened.h. */
static void recover_real_file(struct entry *e)
{
    if (e->state == SNAPSHOT && e->has_tag && fcntl(e->fd, F_GETSIG) == TAG) {
        e->state = INHERITED;
    }
}

static struct entry *find(int fd)
{
    for (struct entry *e = entries; e < entries + ENTRIES; e++) {
        if (e->state > CLAIMED && e->fd == fd && is_valid(e)) {
            recover_real_file(e);
            return e;
        }
    }
    return NULL;
}

static unsigned long long bit_of(int fd)
{
    return 1ULL << ((unsigned)fd % 64);
}

/* The program may have closed the descriptor, and used its number again. */
static void close_own(int fd, dev_t device, ino_t inode)
{
    struct stat st;

    if (fd >= 0 && fstat(fd, &st) == 0 && st.st_ino == inode && st.st_dev == device) {
        close(fd);
    }
}

/* `state` is the one that the entry has had. */
static void close_others(struct entry *e, enum state state)
{
    if (state != FREE) {
        close_own(e->lock_fd, e->shown.st_dev, e->shown.st_ino);
        close_own(e->source, e->device, e->inode);
    }
    e->lock_fd = e->source = -1;
}

/* The bit is cleared first, so that an entry which another thread adds meanwhile keeps it. */
static void release(struct entry *gone)
{
    int fd = gone->fd;

    close_others(gone, CLAIMED);
    gone->state = FREE;
    opened_bits &= ~bit_of(fd);
    for (const struct entry *e = entries; e < entries + ENTRIES; e++) {
        opened_bits |= e->state != FREE ? bit_of(e->fd) & bit_of(fd) : 0;
    }
}

/* Takes a free entry for this descriptor, without a lock. Returns NULL if the table is full. */
static struct entry *claim(int fd)
{
    /* Only the second pass looks for entries whose descriptors were closed unseen, because that takes a system call for
     * each. */
    for (int pass = 0; pass < 2; pass++) {
        for (struct entry *e = entries; e < entries + ENTRIES; e++) {
            enum state state = e->state;
            bool is_free = state == FREE || (state > CLAIMED && (e->fd == fd || (pass == 1 && !is_valid(e))));

            if (is_free && atomic_compare_exchange_strong(&e->state, &state, CLAIMED)) {
                e->fd = fd;
                close_others(e, state);
                e->has_tag = e->may_write = e->is_unused = false;
                return e;
            }
        }
    }
    return NULL;
}

static void publish(struct entry *e, enum state state)
{
    struct stat st = {.st_ino = 0};

    (void)fstat(e->fd, &st);
    e->device = st.st_dev;
    e->inode = st.st_ino;
    e->shown.st_size = state == INHERITED ? e->shown.st_size : st.st_size;
    if (state == REAL || state == INHERITED) {
        e->has_tag = fcntl(e->fd, F_SETSIG, TAG) == 0;
    }
    e->state = state;
    opened_bits |= bit_of(e->fd);
}

/* ---- reading ---- */

/* Puts `other` in the place of `fd`, at the same offset, and closes it. */
static int replace(int fd, int other)
{
    int error = lseek(other, lseek(fd, 0, SEEK_CUR), SEEK_SET) < 0 ||
                        dup3(other, fd, (fcntl(fd, F_GETFD) & FD_CLOEXEC) != 0 ? O_CLOEXEC : 0) < 0
                    ? errno
                    : 0;

    close(other);
    return error;
}

/* Gives the program the member's own file, after a checkpoint, and keeps further ones out. */
static int pin_real_file(struct entry *e)
{
    struct head_facts facts;
    int error = snapshot_pin_file(e->fd, F_UNLCK), other; /* the view may have pinned it already */

    if (error == 0 && head_facts_read(AT_FDCWD, e->path, &facts) && !facts.is_in_file) {
        error = helper_ask(HELPER_CHECKPOINT, e->path, NULL, 0).error;
    }
    other = error == 0 ? open(e->path, O_RDONLY | O_CLOEXEC) : -1;
    open_sign_give(e->path);
    if (error == 0) {
        error = other >= 0 ? replace(e->fd, other) : errno;
    }
    if (error == 0) {
        error = snapshot_pin_file(e->fd, F_RDLCK);
    }
    if (error == 0) {
        publish(e, REAL);
    }
    return error;
}

/* Puts a helper's snapshot in the place of the real file. */
static int take_snapshot(struct entry *e)
{
    struct helper_answer answer = helper_ask(HELPER_SNAPSHOT, e->path, NULL, SMALL_BYTES);
    int unreadable = -1;
    struct stat st;

    if (answer.error != 0) {
        return pin_real_file(e);
    }
    if (fstat(answer.fd, &st) == 0 && (st.st_mode & SNAPSHOT_UNFINISHED) != 0) {
        unreadable = fd_reopen(answer.fd, O_NO_ACCESS);
    }
    if (unreadable >= 0) {
        e->source = answer.fd;
        fcntl(e->source, F_SETFD, fcntl(e->fd, F_GETFD));
    } else if ((answer.error = snapshot_await(answer.fd)) != 0) {
        close(answer.fd);
        return answer.error;
    }
    answer.error = replace(e->fd, unreadable >= 0 ? unreadable : answer.fd);
    if (answer.error == 0) {
        publish(e, SNAPSHOT);
    }
    return answer.error;
}

/* Takes the status that the program is to see from now on. */
static void note_status(struct entry *e)
{
    (void)stat(e->path, &e->shown);
    head_facts_adjust(AT_FDCWD, e->path, &e->shown);
}

static bool is_snapshot(int fd, struct stat *st)
{
    return syscall(SYS_newfstatat, fd, "", st, UNTRAPPED | AT_EMPTY_PATH) == 0 && snapshot_is(st);
}

bool opened_is_finished_snapshot(int fd)
{
    struct stat st;

    return is_snapshot(fd, &st) && (st.st_mode & SNAPSHOT_UNFINISHED) == 0;
}

/* Registers a reader's descriptor, and puts a snapshot in its place unless the view has given one. */
int opened_for_reading(int fd, const char *path, int flags)
{
    struct entry *e = claim(fd);
    struct stat st;
    int error = 0;

    if (e == NULL) {
        return EMFILE;
    }
    snprintf(e->path, sizeof e->path, "%s", path);
    e->may_write = (flags & O_ACCMODE) == O_RDWR;
    e->is_unused = true;
    e->opened_ms = clock_ms();
    note_status(e);
    if (is_snapshot(fd, &st)) {
        publish(e, SNAPSHOT);
    } else {
        error = take_snapshot(e);
    }
    if (error != 0) {
        release(e);
    }
    return error;
}

void opened_inherit(int fd, const char *path)
{
    struct entry *e = claim(fd);

    if (e != NULL) {
        snprintf(e->path, sizeof e->path, "%s", path);
        note_status(e);
        publish(e, INHERITED);
    }
}

void opened_duplicate(int fd, int other)
{
    const struct entry *e = find(fd);
    struct entry *twin = e != NULL && e->state != WRITING ? claim(other) : NULL;

    if (twin != NULL) {
        memcpy(twin->path, e->path, sizeof twin->path);
        twin->shown = e->shown;
        publish(twin, e->state);
    }
}

static bool is_unfinished(int fd)
{
    return (fcntl(fd, F_GETFL) & O_ACCMODE) == O_NO_ACCESS;
}

/* Waits for a snapshot, and makes its descriptor readable. `source` is readable already, and is closed. */
static int finish_from(int fd, int source)
{
    if (source < 0) {
        return errno;
    }
    if (snapshot_await(source) != 0) {
        close(source);
        return EIO;
    }
    return replace(fd, source);
}

void opened_finish_inherited(int fd)
{
    struct stat st;

    if (is_unfinished(fd) && fstat(fd, &st) == 0 && snapshot_is(&st)) {
        (void)finish_from(fd, fd_reopen(fd, O_RDONLY));
    }
}

/* Makes all of the version readable through the program's descriptor. */
static int finish(struct entry *e)
{
    int error = 0;

    e->is_unused = false;
    if (e->state == INHERITED) {
        note_status(e);
        error = take_snapshot(e);
    }
    if (error != 0 || !is_unfinished(e->fd)) {
        return error;
    }
    if (e->source >= 0) {
        return finish_from(e->fd, dup(e->source));
    }
    return syscall(SYS_readv, e->fd, NULL, 0) == 0 ? 0 : errno; /* the view does it for this call */
}

/* Finishing puts another open file in a descriptor's place. If a child did that, it would no longer share its parent's offset. */
static void finish_before_fork(void)
{
    int saved = errno;

    if (opened_bits != 0 && program_enter(NULL)) {
        for (struct entry *e = entries; e < entries + ENTRIES; e++) {
            if (e->state == SNAPSHOT && is_valid(e)) {
                (void)finish(e);
            }
        }
        program_leave(0, saved);
    }
}

__attribute__((constructor)) static void watch_forks(void)
{
    pthread_atfork(finish_before_fork, NULL, NULL);
}

int opened_before_read(int fd)
{
    struct entry *e = find(fd);

    return e != NULL && e->state != WRITING ? finish(e) : 0;
}

/* Makes a read of the first bytes of an unfinished snapshot, or of the real file's header, which has a marker to hide. */
bool opened_read(int fd, void *out, size_t n, off_t offset, ssize_t *n_read)
{
    struct entry *e = find(fd);
    off_t at = offset >= 0 ? offset : lseek(fd, 0, SEEK_CUR);
    bool is_brief = at < SNAPSHOT_FIRST_BYTES && n <= SNAPSHOT_FIRST_BYTES - (size_t)at;

    if (e == NULL || e->state == WRITING) {
        return false;
    }
    e->is_unused = false;
    if (e->state != SNAPSHOT || !is_brief) {
        errno = finish(e);
        *n_read = -1;
        if (errno != 0 || e->state != REAL || at >= HEADER_SIZE) {
            return errno != 0;
        }
    } else if (e->source < 0) {
        return false;
    }
    *n_read = pread(e->state == REAL ? fd : e->source, out, n, at);
    if (*n_read > 0 && offset < 0) {
        lseek(fd, at + *n_read, SEEK_SET);
    }
    if (*n_read > 0 && e->state == REAL) {
        mark_hide(out, (size_t)at, (size_t)*n_read);
    }
    return true;
}

int opened_for_lock(int fd)
{
    struct entry *e = find(fd);

    /* As with `flock 3`, the lock on an inherited descriptor is for the parent. */
    if (e == NULL || e->state == WRITING || e->state == INHERITED) {
        return fd;
    }
    if (e->state == REAL && e->is_unused) { /* it may be kept for long, and only for its lock */
        (void)snapshot_pin_file(fd, F_UNLCK);
        e->state = INHERITED;
        return fd;
    }
    e->is_unused = false;
    if (e->lock_fd < 0) {
        e->lock_fd = (int)syscall(SYS_openat, untrapped_directory(AT_FDCWD), e->path,
            O_RDONLY | ((fcntl(fd, F_GETFD) & FD_CLOEXEC) != 0 ? O_CLOEXEC : 0));
        open_sign_give(e->path);
    }
    return e->lock_fd;
}

const char *opened_path_to_read(int fd)
{
    const struct entry *e = find(fd);

    return e != NULL && e->state != WRITING ? e->path : NULL;
}

const char *opened_path_to_change(int fd)
{
    const struct entry *e = find(fd);

    return e != NULL && e->may_write ? e->path : NULL;
}

int opened_turn_to_writing(int fd, int other)
{
    struct entry *e = find(fd), *others = find(other);
    int error;

    if (others != NULL) {
        release(others);
    }
    error = replace(fd, other);
    if (error == 0 && e != NULL) {
        close_own(e->source, e->device, e->inode);
        e->source = -1;
        e->is_unused = false;
        e->may_write = false;
        publish(e, WRITING);
    }
    return error;
}

/* Replaces the status of a reader's descriptor by the database's, because a snapshot has an inode and times of its
 * own. */
void opened_describe(int fd, struct stat *st)
{
    struct entry *e = find(fd);

    if (e != NULL && e->state != WRITING) {
        *st = e->shown;
        st->st_blocks = (st->st_size + 511) / 512;
    }
}

void opened_describe_path(struct stat *st)
{
    for (struct entry *e = entries; opened_bits != 0 && !program.has_sqlite && e < entries + ENTRIES; e++) {
        bool is_new = e->is_unused || clock_ms() - e->opened_ms < NEW_MS;

        if (e->state > CLAIMED && is_new && e->shown.st_ino == st->st_ino && e->shown.st_dev == st->st_dev) {
            opened_describe(e->fd, st);
        }
    }
}

/* ---- writing ---- */

void opened_for_writing(int fd, const char *path)
{
    struct entry *e = claim(fd);

    if (e != NULL) { /* otherwise it is settled as a file whose close was not seen */
        e->may_write = path != NULL;
        snprintf(e->path, sizeof e->path, "%s", path != NULL ? path : "");
        publish(e, WRITING);
    }
}

bool opened_needs_library(int fd)
{
    const struct entry *e = find(fd);

    return e != NULL && (e->state == REAL || is_unfinished(fd));
}

bool opened_is_written(int fd)
{
    const struct entry *e = find(fd);

    return e != NULL && e->state == WRITING;
}

static int settle_by_helper(const char *file, bool is_asked)
{
    return is_asked || program.member == NULL ? helper_ask(HELPER_CLOSED, file, NULL, 0).error
                                              : helper_ask(HELPER_SETTLE, program.member, NULL, PENDING_POLL).error;
}

/* A new file can become a database while it is still empty. What the program writes afterwards then overwrites the header marker. */
static bool has_lost_marker(const char *file)
{
    int fd = names_is_database(file) ? open(file, O_RDONLY | O_CLOEXEC) : -1;
    uint8_t header[HEADER_SIZE];
    bool is_read = fd >= 0 && read(fd, header, sizeof header) == sizeof header;

    if (fd >= 0) {
        open_sign_give(file);
        close(fd);
    }
    return is_read && mark_read(header, NULL) != MARK_DUST;
}

static int refuse_late_write(const char *file)
{
    dprintf(STDERR_FILENO,
        "dust: what was written to %s may not be replicated, because a database got that name while the file was still "
        "empty. Run `dust doctor`\n",
        file);
    return EEXIST;
}

/* Has a file that was just closed brought into the cluster, unless another descriptor still writes to it. `witness`
 * leads to the file, without keeping it open for writing. `is_asked` says that the close can report a failure. */
static int settle(int witness, const char *file, bool is_asked)
{
    const char *first = program.member;
    char note[PENDING_NAME_SIZE];
    struct stat st;
    int error = 0;

    if (path_is_in_state(file)) {
        error = pending_tell(file, (struct pending_message){.event = is_asked ? PENDING_CLOSE : PENDING_POLL});
        if (error == PENDING_UNWATCHED) {
            error = pending_is_held(file) ? 0 : settle_by_helper(file, is_asked);
        }
    } else if (pending_is_held(file)) {
        return 0;
    } else if (names_is_plain_database(file)) {
        error = settle_by_helper(file, is_asked);
    } else if (names_is_member(file)) { /* the tick may be in the middle of its import */
        error = program_settle(PENDING_POLL, file);
        if (error == 0 && has_lost_marker(file)) {
            error = refuse_late_write(file);
        }
    } else if (first != NULL && unlink(pending_name(first, file, "", note)) == 0) {
        rmdir(names_directory_of(note, note));
    }

    /* Somebody else may have settled the file, and refused it. staging_remove then leaves it with the mode 0. */
    return error == 0 && fstat(witness, &st) == 0 && st.st_nlink == 0 && (st.st_mode & 07777) == 0 ? EIO : error;
}

/* Closes a descriptor with `close_it`, and settles its file if that was being written. */
static int close_and_settle(int fd, int (*close_it)(void *ctx), void *ctx, bool is_asked)
{
    struct entry *e = find(fd);
    char file[PATH_SIZE];
    int witness = -1, error;

    /* The path has to be found before the close. A descriptor with O_PATH keeps the file in reach, but not the writer's
     * lock. */
    if (e != NULL && e->state == WRITING && program_path_of(fd, file)) {
        witness = fd_reopen(fd, O_PATH);
    }
    if (e != NULL) {
        release(e);
    }
    error = close_it(ctx) == 0 ? 0 : errno;
    if (witness >= 0) {
        int settled = settle(witness, file, is_asked);

        error = error != 0 || !is_asked ? error : settled;
        close(witness);
    }
    return error;
}

int opened_close(int fd, int (*close_it)(void *ctx), void *ctx)
{
    return close_and_settle(fd, close_it, ctx, true);
}

int opened_close_unasked(int fd, int (*close_it)(void *ctx), void *ctx)
{
    return close_and_settle(fd, close_it, ctx, false);
}
