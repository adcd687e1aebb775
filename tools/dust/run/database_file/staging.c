#include "tools/dust/run/database_file/staging.h"

#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/processes.h"
#include "tools/dust/run/database_file/cluster.h"
#include "tools/dust/run/database_file/content.h"
#include "vfs/paths/ownership.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"
#include "vfs/util/thread.h"
#include "vfs/util/timespec.h"

#define LOOK_MS 10
#define IDLE_LOOK_MS 100
#define FILE_CLOCK_MS 20U    /* writes within this time can leave a file with the same timestamp */
#define CLOSE_MS 50U         /* for a close that dust has seen to be reported */
#define PAUSE_MS 200U        /* without a write, before a file that may get more is examined */
#define FIRST_WRITE_MS 1000U /* from an open or a truncation */
#define NEXT_PIECE_MS 2000U
#define STALLED_MS 30000U
#define BRIEF_LOCK_WAIT_MS 1000U
#define MESSAGE_MS 10000

enum state { UNCHANGED, CHANGED, COMPLETE, EMPTY, INCOMPLETE, REFUSED };

/* What becomes of the staging file when the watcher ends. */
enum ending { NOT_ENDED, REMOVED, KEPT_AS_PARTIAL, LEFT_TO_SETTLE };

/* A content of the file that the database has had too. */
struct base {
    bool is_known;
    off_t size;
    uint8_t digest[crypto_generichash_BYTES];
    uint32_t file_counter, database_counter;
};

struct watcher {
    struct file_rules rules;
    struct pending note;
    struct content database;
    char first[PATH_SIZE], staged[PENDING_NAME_SIZE];
    int fd, listener;

    enum state state;
    enum ending ending;
    int error; /* why the file was refused */
    char finding[CONTENT_FINDING_SIZE];
    struct base base;
    bool began_as_hole, is_resumed, may_get_pieces;
    int first_slot;  /* of the descriptor for which the watcher was started */
    int writer_slot; /* of the only descriptor that was opened since the file was UNCHANGED, or -1 */

    /* From the last look at the file. */
    struct stat seen;
    uint32_t counter_before; /* the database had this change counter before that look */
    bool is_held;
    bool has_writer_closed; /* that descriptor has gone. An older one may be open still, and unused */
    uint64_t active_ms;     /* when the file was last opened, written to or closed */
    uint64_t examined_ms, examination_ms;
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t has_ended = PTHREAD_COND_INITIALIZER;
static unsigned n_watchers;

/* ---- the file ---- */

/* Returns whether the staging file still has nothing but zeros, and skips its holes to find that out. An empty file has
 * been truncated, which counts as a change. */
bool staging_is_untouched(const char *staged)
{
    static const uint8_t zeros[4096];
    int fd = open(staged, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    bool is_blank = fd >= 0 && lseek(fd, 0, SEEK_END) > 0;
    uint8_t block[sizeof zeros];
    ssize_t n = 1;

    for (off_t at = 0; is_blank && n > 0 && (at = lseek(fd, at, SEEK_DATA)) >= 0; at += n) {
        n = pread(fd, block, sizeof block, at);
        is_blank = n >= 0 && memcmp(block, zeros, (size_t)n) == 0;
    }
    fd_close(fd);
    return is_blank;
}

int staging_check_restart(const char *first, const char *path, const char *staged)
{
    struct stat file, socket;

    if (lstat(staged, &file) != 0 || file.st_size != 0) {
        return 0;
    }
    if (lstat(DATA_FILE(first, DATA_SOCKET), &socket) != 0 || !is_earlier_time(file.st_ctim, socket.st_mtim)) {
        return 0;
    }
    log_notice("%s was not emptied, because the member was restarted before anything was written to it", path);
    return ESTALE;
}

void staging_remove(const char *staged, int error)
{
    if (error != 0) {
        (void)!fchmodat(AT_FDCWD, staged, 0, AT_SYMLINK_NOFOLLOW);
    }
    unlink(staged);
}

static struct base measure(int fd)
{
    struct base base = {.file_counter = content_counter_in(fd)};
    crypto_generichash_state hash;
    uint8_t block[16384];
    ssize_t n;

    crypto_generichash_init(&hash, NULL, 0, sizeof base.digest);
    while ((n = pread(fd, block, sizeof block, base.size)) > 0) {
        crypto_generichash_update(&hash, block, (size_t)n);
        base.size += n;
    }
    crypto_generichash_final(&hash, base.digest, sizeof base.digest);
    base.is_known = n == 0;
    return base;
}

/* ---- looking ---- */

static uint64_t quiet_ms(const struct watcher *w)
{
    return clock_ms() - w->active_ms;
}

/* If the note cannot be written, it keeps an older counter, which allows less. */
static void allow_replacing(struct watcher *w, uint32_t counter)
{
    if (w->note.counter != counter) {
        w->note.counter = counter;
        (void)pending_write(w->first, &w->note);
    }
}

/* Looks at the file and its locks, updates the state, and returns whether the file was written to. The order matters: a
 * write that this look does not see comes after the counter was read, and before the close. */
static bool look_once(struct watcher *w)
{
    bool was_held = w->is_held, had_closed = w->has_writer_closed, is_written;
    struct stat before = w->seen;

    content_refresh(&w->database);
    w->has_writer_closed = w->writer_slot >= 0 && !pending_is_held_by(w->fd, w->writer_slot);
    w->is_held = pending_is_held(w->staged);
    (void)fstat(w->fd, &w->seen);
    is_written = content_has_changed(&before, &w->seen);

    /* `cp -p` sets the owner through its descriptor, which may be after the content was put back. */
    ownership_repeat_chown(&before, &w->seen, w->note.path);

    /* The write came after the previous look, so the file may replace the version that the database had before that
     * look. */
    if (is_written) {
        allow_replacing(w, w->counter_before);
    }
    if (is_written || was_held != w->is_held || had_closed != w->has_writer_closed) {
        w->state = CHANGED;
        w->active_ms = clock_ms();
    }
    w->counter_before = w->database.counter;
    return is_written;
}

static void look(struct watcher *w)
{
    if (look_once(w) && !w->database.is_locked) {
        content_lock(&w->database, BRIEF_LOCK_WAIT_MS);
        look_once(w);
    }
}

/* Returns whether the file has nothing to put back: it is still a hole, or has the content that it shares with the
 * database. The timestamp cannot tell, because a program may set it. */
static bool is_unchanged(const struct watcher *w)
{
    struct base now;

    if (w->began_as_hole && staging_is_untouched(w->staged)) {
        return true;
    }
    if (!w->base.is_known || w->base.size != w->seen.st_size || w->base.file_counter != content_counter_in(w->fd)) {
        return false;
    }
    now = measure(w->fd);
    return now.is_known && memcmp(now.digest, w->base.digest, sizeof now.digest) == 0;
}

/* Decides which state a CHANGED file is in. */
static void examine(struct watcher *w)
{
    /* File times are coarse, so a write just after an early examination may not show. Such a file is examined again. */
    bool may_have_missed_write = w->is_held && w->examined_ms < w->active_ms + FILE_CLOCK_MS;

    if (w->state != CHANGED && !may_have_missed_write) {
        return;
    }
    w->examined_ms = clock_ms();
    if (is_unchanged(w)) {
        w->state = UNCHANGED;
    } else if (w->seen.st_size == 0) {
        w->state = EMPTY;
    } else {
        w->state = content_is_sound(w->staged, w->finding) ? COMPLETE : INCOMPLETE;
    }
    w->examination_ms = clock_ms() - w->examined_ms;
}

/* ---- putting back ---- */

static void set_base(struct watcher *w, struct base base)
{
    w->base = base;
    w->base.database_counter = w->database.counter;
    w->began_as_hole = false;
    w->state = UNCHANGED;
}

/* Returns the change counter that the database must have for the file to replace it. A program that has changed a part
 * of the file does not mean to bring back the old state of the rest. */
static uint32_t required_counter(const struct watcher *w)
{
    bool keeps_header = w->base.is_known && w->base.size != 0 && w->base.file_counter == content_counter_in(w->fd);

    return keeps_header ? w->base.database_counter : w->note.counter;
}

static int refuse_gone(const struct watcher *w)
{
    log_notice("%s was not replaced, because it was deleted or renamed before the new file was complete", w->note.path);
    return ENOENT;
}

/* Commits the file's content to the database, and sets the state by the result. */
static void put_back(struct watcher *w)
{
    /* A file that is still open may be written again, so its digest is kept to tell that later. */
    struct base base = w->is_held ? measure(w->fd) : (struct base){.is_known = false};
    uint32_t counter = required_counter(w);

    w->database.is_staged = true;
    w->error = member_api->has_left(w->database.member.f) ? refuse_gone(w)
                                                          : content_commit(&w->database, w->fd, &w->seen, &counter);
    if (w->error == 0) {
        set_base(w, base);
        w->counter_before = w->database.counter;
        allow_replacing(w, w->database.counter);
    } else if (w->error == EAGAIN) {
        w->state = CHANGED;
    } else if (w->error != CLUSTER_UNAVAILABLE) {
        w->state = REFUSED;
    }
}

static void end(struct watcher *w, enum ending ending, int error)
{
    w->ending = ending;
    w->error = error;
}

/* Discards an incomplete file, or keeps it for a further piece, according to the event. */
static void settle_incomplete(struct watcher *w, enum pending_event event)
{
    if (event == PENDING_CLOSE || event == PENDING_RELEASE || event == PENDING_EXIT) {
        end(w, REMOVED, content_refuse_unsound(w->note.path, w->finding));
    } else if (event == PENDING_USE || quiet_ms(w) >= NEXT_PIECE_MS) {
        if (!w->is_resumed) {
            log_notice(
                "%s keeps its content until the program completes the new file, which is not a sound SQLite database: "
                "%s",
                w->note.path, w->finding);
        }
        end(w, KEPT_AS_PARTIAL, 0);
    }
}

/* Puts back a file that nobody has open any more, and ends the watcher unless the file has to be looked at again. */
static void settle_closed(struct watcher *w, enum pending_event event)
{
    if (w->state == INCOMPLETE) {
        settle_incomplete(w, event);
        return;
    }
    w->error = 0;
    if (w->state == EMPTY && event != PENDING_CLOSE) {
        (void)cluster_confirm(&w->rules, w->note.path); /* if the host process has died, this waits for the next */
        w->error = staging_check_restart(w->first, w->note.path, w->staged);
    }
    if (w->state != UNCHANGED && w->error == 0) {
        put_back(w);
    }

    /* No close can report this failure, so settle.h tries again later. */
    if (w->error == CLUSTER_UNAVAILABLE && event != PENDING_CLOSE) {
        end(w, LEFT_TO_SETTLE, w->error);
    } else if (w->error != EAGAIN) {
        end(w, REMOVED, w->error);
    }
}

static bool make_hole(struct watcher *w)
{
    if (ftruncate(w->fd, 0) != 0 || ftruncate(w->fd, 1) != 0 || fstat(w->fd, &w->seen) != 0) {
        return false;
    }
    w->began_as_hole = true;
    w->base.is_known = false;
    w->state = UNCHANGED;
    return true;
}

/* Releases the write lock, and ends the watcher if the descriptor for which it was started has gone. A helper has the
 * stderr of the process that started it, so it must not stay for another's unused descriptor. */
static void release_while_idle(struct watcher *w)
{
    content_unlock(&w->database);
    if (w->ending == NOT_ENDED && !pending_is_held_by(w->fd, w->first_slot) && make_hole(w)) {
        end(w, LEFT_TO_SETTLE, w->error);
    }
}

/* Settles the file after its writer has closed it, while an older descriptor is still open. An older descriptor still
 * needs the file, so refused content is replaced by a hole. */
static void settle_beside_older(struct watcher *w, enum pending_event event)
{
    bool is_final = event == PENDING_CLOSE || quiet_ms(w) >= NEXT_PIECE_MS;

    if (w->state == COMPLETE || w->state == EMPTY || (w->state == REFUSED && event == PENDING_CLOSE)) {
        put_back(w);
    } else if (w->state == INCOMPLETE && is_final) {
        w->error = content_refuse_unsound(w->note.path, w->finding);
    }
    if (is_final && w->state != UNCHANGED && w->state != CHANGED) {
        make_hole(w);
    }
    if (w->state == UNCHANGED) {
        w->writer_slot = -1;
        release_while_idle(w);
    }
}

static void settle(struct watcher *w, enum pending_event event)
{
    examine(w);
    if (!w->is_held) {
        settle_closed(w, event);
    } else if (w->has_writer_closed) {
        settle_beside_older(w, event);
    } else if (w->state == COMPLETE) {
        put_back(w);
    }
}

/* Settles the file after a pause in its writes, and releases the write lock if the writer is idle or has stalled. A
 * large file that comes in pieces is not examined all the time. */
static void tick(struct watcher *w)
{
    uint64_t pause_ms = w->is_held || w->may_get_pieces ? PAUSE_MS + w->examination_ms : CLOSE_MS;

    if (quiet_ms(w) >= pause_ms || (!w->is_held && w->began_as_hole && is_unchanged(w))) {
        settle(w, PENDING_POLL);
    }
    if (w->state == UNCHANGED && quiet_ms(w) >= FIRST_WRITE_MS) {
        release_while_idle(w);
    } else if (quiet_ms(w) >= STALLED_MS) {
        content_unlock(&w->database);
    }
}

/* ---- messages ---- */

/* restic writes only the pieces that differ from the file that it finds. But many programs open the file with O_CREAT only to make
 * sure that it exists, and must not have to wait for a copy. */
static bool needs_old_content(int flags)
{
    return (flags & (O_APPEND | O_NONBLOCK)) == 0 && ((flags & O_CREAT) == 0 || (flags & O_NOFOLLOW) != 0);
}

/* Copies the database's content into the file, unless that has it already, or has the program's changes. */
static int fill_unless_written(struct watcher *w)
{
    int error;

    if ((w->base.is_known && w->base.database_counter == w->database.counter) || !is_unchanged(w)) {
        return 0;
    }
    if (ftruncate(w->fd, 0) != 0) {
        return errno;
    }
    error = w->database.is_blank ? 0 : content_copy(&w->database, w->fd);
    set_base(w, measure(w->fd));
    return error;
}

/* Handles an open of the staging file: takes the write lock, and gives the file the content that the opener expects. */
static int on_open(struct watcher *w, const struct pending_message *m)
{
    bool truncates = (m->flags & O_TRUNC) != 0;
    int error = 0;

    if (member_api->has_left(w->database.member.f)) {
        end(w, REMOVED, is_unchanged(w) ? 0 : refuse_gone(w));
        return PENDING_UNWATCHED;
    }

    /* After a truncation a new content is sure to follow, so the lock is worth a longer wait. */
    content_lock(&w->database, truncates ? CONTENT_LOCK_WAIT_MS : BRIEF_LOCK_WAIT_MS);
    w->writer_slot = truncates || is_unchanged(w) ? m->slot : -1;
    look_once(w);
    if (truncates) {
        error = ftruncate(w->fd, 0) == 0 ? 0 : errno;
        w->base.is_known = w->began_as_hole = w->is_resumed = false;
    } else if (needs_old_content(m->flags) || w->database.is_blank) {
        error = fill_unless_written(w);
    }

    /* The file has no earlier write that is still to be put back, so it may replace the present version. */
    if (truncates || w->began_as_hole || w->state == UNCHANGED) {
        allow_replacing(w, w->database.counter);
    }
    w->may_get_pieces = !truncates;
    w->note.writer = m->caller;
    w->state = CHANGED;
    w->active_ms = clock_ms();
    return error;
}

/* Waits briefly for a first write to an empty file, and otherwise empties the database. Its writer has either emptied
 * the database on purpose, or is about to write on another thread or in another child. */
static void settle_empty(struct watcher *w)
{
    while (w->state == EMPTY && quiet_ms(w) < FIRST_WRITE_MS) {
        poll(NULL, 0, LOOK_MS);
        look(w);
    }
    if (w->state == EMPTY) {
        put_back(w);
    } else {
        settle(w, PENDING_USE);
    }
}

static void on_use(struct watcher *w, pid_t caller)
{
    if (w->state == EMPTY && caller != 0 && process_descends_from(caller, w->note.writer)) {
        settle_empty(w);
    } else if (w->state == UNCHANGED && caller == w->note.writer) {
        content_unlock(&w->database);
    }
}

/* For a file that is still open, and has been put back if it was complete. */
static void on_event_while_held(struct watcher *w, const struct pending_message *m)
{
    if (m->event == PENDING_USE) {
        on_use(w, m->caller);
    } else if (w->state == UNCHANGED && (m->event == PENDING_RELEASE || m->event == PENDING_EXIT)) {
        end(w, REMOVED, 0);
    } else if (w->state != COMPLETE && m->event == PENDING_RELEASE) {
        end(w, REMOVED, refuse_gone(w));
    }
}

/* Puts the file back before a close that can still fail. The descriptor may have copies, so only a complete file is
 * decided on. */
static int on_flush(struct watcher *w)
{
    w->error = 0;
    examine(w);
    if (w->state == COMPLETE || w->state == REFUSED) {
        put_back(w);
    }
    if (w->error == 0 || w->error == EAGAIN) {
        return 0;
    }
    end(w, REMOVED, w->error);
    return w->error;
}

/* Handles a message, and returns the result for its sender. Only the closer is told of a refusal. Others fail if the
 * database still waits for its new content. */
static int answer(struct watcher *w, const struct pending_message *m)
{
    if (m->event == PENDING_OPEN) {
        return on_open(w, m);
    }
    if (m->event == PENDING_FLUSH) {
        return on_flush(w);
    }
    if (m->event == PENDING_CLOSE && w->is_held && !w->has_writer_closed) {
        return 0; /* it was one of several copies of the descriptor */
    }
    w->error = 0;
    settle(w, m->event);
    if (w->is_held && w->ending == NOT_ENDED) {
        on_event_while_held(w, m);
    }
    return m->event == PENDING_CLOSE || w->error == CLUSTER_UNAVAILABLE ? w->error : 0;
}

static bool is_readable(int fd, int wait_ms)
{
    return poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, wait_ms) > 0;
}

/* Waits until the next look is due. Returns the connection of a message, or -1. */
static int receive(const struct watcher *w, struct pending_message *out)
{
    int wait_ms = w->database.is_locked ? LOOK_MS : IDLE_LOOK_MS;
    int fd = is_readable(w->listener, wait_ms) ? accept4(w->listener, NULL, NULL, SOCK_CLOEXEC) : -1;

    if (fd >= 0 && !(is_readable(fd, MESSAGE_MS) && recv(fd, out, sizeof *out, 0) == sizeof *out)) {
        close(fd);
        return -1;
    }
    return fd;
}

/* ---- the thread ---- */

/* Leaves the staging file and its note as the ending asks for. The socket goes last, because nobody else touches these
 * files until then. */
static void clean_up(struct watcher *w)
{
    char name[PENDING_NAME_SIZE];
    int dir;

    content_close(&w->database);
    if (w->ending == KEPT_AS_PARTIAL) {
        rename(w->staged, pending_name(w->first, w->note.path, PENDING_PARTIAL, name));
    } else if (w->ending == REMOVED) {
        staging_remove(w->staged, w->error);
        unlink(pending_name(w->first, w->note.path, "", name));
    }
    unlink(pending_name(w->first, w->note.path, PENDING_SOCKET, name));
    dir = open(DATA_FILE(w->first, DATA_WRITES), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir >= 0 && flock(dir, LOCK_EX | LOCK_NB) == 0) {
        rmdir(DATA_FILE(w->first, DATA_WRITES));
    }
    close(dir);
}

static void free_watcher(struct watcher *w)
{
    close(w->fd);
    close(w->listener);
    free(w);
    pthread_mutex_lock(&mutex);
    n_watchers--;
    pthread_cond_broadcast(&has_ended);
    pthread_mutex_unlock(&mutex);
}

/* The watcher's thread: looks at the file and answers messages, until the file is settled. */
static void *watch(void *arg)
{
    struct watcher *w = arg;

    while (w->ending == NOT_ENDED) {
        struct pending_message message;
        int connection = receive(w, &message), result = 0;

        look(w);
        if (connection >= 0) {
            result = answer(w, &message);
            send(connection, &result, sizeof result, MSG_NOSIGNAL);
        }

        /* The sender waits until the connection ends. If the watcher is ending, that is put off until it has cleaned
         * up. */
        if (w->ending == NOT_ENDED && connection >= 0) {
            close(connection);
            connection = -1;
        }
        if (w->ending == NOT_ENDED) {
            tick(w);
        }
        if (w->ending != NOT_ENDED) {
            clean_up(w);
        }
        if (connection >= 0 && !w->rules.is_helper) { /* a helper's exit closes it */
            close(connection);
        }
    }
    free_watcher(w);
    return NULL;
}

/* Opens the database, the staging file and the socket, and starts the thread. The caller cleans up after a failure. */
static int start(struct watcher *w)
{
    pthread_t thread;
    int error = content_open(&w->database, &w->rules, w->note.path);

    if (error != 0) {
        return error;
    }
    w->fd = open(w->staged, O_RDWR | O_NOFOLLOW | O_CLOEXEC);
    if (w->fd < 0 || fstat(w->fd, &w->seen) != 0) {
        return errno;
    }
    w->listener = pending_listen(w->staged);
    if (w->listener < 0) {
        return errno;
    }

    /* A file that has content already is a partial one that is being continued. */
    w->began_as_hole = staging_is_untouched(w->staged);
    w->is_resumed = !w->began_as_hole;
    w->counter_before = w->database.counter = w->note.counter;
    if (thread_begin(&thread, watch, w) != 0) {
        return ENOMEM;
    }
    pthread_detach(thread);
    return 0;
}

/* Creates the watcher of a staging file, and starts its thread. */
int staging_watch(const struct file_rules *rules, const char *first, const struct pending *p, int slot)
{
    struct watcher *w = malloc(sizeof *w);
    int error;

    assert(slot >= 0); /* the file is held before it has a note and a watcher (pending.h) */
    if (w == NULL) {
        return ENOMEM;
    }
    *w = (struct watcher){.rules = *rules, .note = *p, .fd = -1, .listener = -1, .first_slot = slot, .writer_slot = -1};
    snprintf(w->first, sizeof w->first, "%s", first);
    pending_name(first, p->path, PENDING_STAGED, w->staged);

    /* It is counted before it starts, because free_watcher counts it down, on its thread or after a failure. */
    pthread_mutex_lock(&mutex);
    n_watchers++;
    pthread_mutex_unlock(&mutex);
    error = start(w);
    if (error != 0) {
        clean_up(w);
        free_watcher(w);
    }
    return error;
}

bool staging_is_watching(void)
{
    bool has_any;

    pthread_mutex_lock(&mutex);
    has_any = n_watchers != 0;
    pthread_mutex_unlock(&mutex);
    return has_any;
}

void staging_await_watchers(void)
{
    pthread_mutex_lock(&mutex);
    while (n_watchers != 0) {
        pthread_cond_wait(&has_ended, &mutex);
    }
    pthread_mutex_unlock(&mutex);
}
