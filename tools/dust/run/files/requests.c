#include "tools/dust/run/files/requests.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "tools/dust/run/files/accepting.h"
#include "tools/dust/run/files/skipped.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/util/bug.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define SOCKET_TYPE (SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC)
#define UNANSWERED INT32_MIN

/* ---- the socket ---- */

static const char *socket_path(const struct sync *s, unsigned number, char out[DATA_PATH_SIZE])
{
    return data_file(out, DATA_PATH_SIZE, s->settings->first, FLUSH_SOCKET, number);
}

void requests_announce(const struct sync *s)
{
    char path[DATA_PATH_SIZE];

    if (mknod(socket_path(s, 0, path), S_IFSOCK | S_IRUSR | S_IWUSR, 0) == 0) {
        ownership_inherit(path);
    }
}

/* The address is short, because it leads through the descriptor of the data directory. */
static struct sockaddr_un address_in(int directory, const char *name)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};

    snprintf(address.sun_path, sizeof address.sun_path, "/proc/self/fd/%d/%.64s", directory, name);
    return address;
}

static bool has_listener(int directory, const char *name)
{
    struct sockaddr_un address = address_in(directory, name);
    int fd = socket(AF_UNIX, SOCKET_TYPE, 0);
    bool is_free;

    if (fd < 0) {
        return true;
    }
    is_free =
        connect(fd, (struct sockaddr *)&address, sizeof address) != 0 && (errno == ENOENT || errno == ECONNREFUSED);
    close(fd);
    return !is_free;
}

/* Listens under the first number that no other holder uses, or returns false with errno. The socket gets its name by a
 * rename, because a sender stops at the first number that is missing. */
static bool listen_in(const struct sync *s, int listener, int directory)
{
    static const char new_name[] = SYNC_FILE_PREFIX "flush-new.socket";
    struct sockaddr_un address = address_in(directory, new_name);
    char path[DATA_PATH_SIZE];
    unsigned number = 0;

    while (has_listener(directory, patterns_file_name(socket_path(s, number, path)))) {
        if (++number == FLUSH_SOCKETS_MAX) {
            errno = EADDRINUSE;
            return false;
        }
    }
    unlinkat(directory, new_name, 0);
    if (fchmod(listener, S_IRUSR | S_IWUSR) != 0 || bind(listener, (struct sockaddr *)&address, sizeof address) != 0) {
        return false;
    }
    if (listen(listener, SOMAXCONN) != 0 || renameat(directory, new_name, directory, patterns_file_name(path)) != 0) {
        return false;
    }
    ownership_inherit(path);
    return true;
}

/* Begins to listen for the programs' flushes, on a numbered socket in the member's data directory. */
bool requests_open(struct sync *s, struct requests *all)
{
    const char *dir = DATA_DIR(s->settings->first);
    int directory = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    *all = (struct requests){.listener = socket(AF_UNIX, SOCKET_TYPE, 0)};
    if (directory >= 0) {
        flock(directory, LOCK_EX); /* the holder of another lock may be choosing a number too */
    }
    if (directory < 0 || all->listener < 0 || !listen_in(s, all->listener, directory)) {
        err_sys(sync_error(s), errno, "cannot listen for flushes in %s", dir);
    }
    if (directory >= 0) {
        flock(directory, LOCK_UN); /* a child that was forked meanwhile has the descriptor too */
        close(directory);
    }
    return sync_ok(s);
}

/* ---- the slots ---- */

/* Sends the answer, if there is one, and frees the slot. The last slot takes its place, so loops that call this go
 * backwards. */
static void finish(struct requests *all, struct request_slot *slot, int32_t answer)
{
    assert(all->n > 0);
    if (answer != UNANSWERED) {
        send(slot->fd, &answer, sizeof answer, MSG_NOSIGNAL);
    }
    close(slot->fd);
    free(slot->message);
    *slot = all->slots[--all->n];
    if (requests_count(all, REQUEST_UNREAD) == all->n) {
        all->since_ms = 0;
    }
}

unsigned requests_count(const struct requests *all, enum request_state state)
{
    unsigned n = 0;

    for (unsigned i = 0; i < all->n; i++) {
        n += all->slots[i].state == state;
    }
    return n;
}

int requests_first_unread(const struct requests *all)
{
    for (unsigned i = 0; i < all->n; i++) {
        if (all->slots[i].state == REQUEST_UNREAD) {
            return all->slots[i].fd;
        }
    }
    return -1;
}

void requests_fail(struct requests *all, int error)
{
    for (unsigned i = all->n; i-- > 0;) {
        if (all->slots[i].state != REQUEST_UNREAD) {
            finish(all, &all->slots[i], error);
        }
    }
}

void requests_close(struct requests *all)
{
    fd_release(&all->listener);
    while (all->n > 0) {
        finish(all, &all->slots[0], UNANSWERED);
    }
}

/* ---- receiving ---- */

/* The file may have been opened under a name that is not replicated, or is gone. */
static bool may_have_replicated_name(struct sync *s, const struct flush_request *r)
{
    if (!S_ISREG(r->mode) || !paths_have_device(s, (dev_t)r->device)) {
        return false;
    }
    return r->n_links > 1 ||
           sql_run(&s->manifest, "SELECT 1 FROM record WHERE inode = ? AND NOT is_gone", "i", (int64_t)r->inode);
}

/* Returns the answer to a flush that needs no cut, or UNANSWERED if it has to wait for one. */
static int32_t first_answer(struct sync *s, const struct flush_request *r)
{
    char key[KEY_SIZE];
    bool has_key = paths_key_of(s, r->path, key);

    if (r->kind == FLUSH_ALL || r->path[0] == '\0' || may_have_replicated_name(s, r)) {
        return UNANSWERED;
    }
    if (!has_key) {
        return FLUSH_NOT_REPLICATED;
    }

    /* Databases, special files and excluded paths are never stored as files, so their flushes succeed at once. */
    if (!is_replicated_type(r->mode) || paths_is_dusts(s, key)) {
        return 0;
    }
    if (!paths_is_excluded(s, key)) {
        return UNANSWERED;
    }
    if (S_ISREG(r->mode) && strstr(key, DATA_SUFFIX) == NULL) { /* dust leaves its own names out without being asked */
        skipped_note(s, key, SKIP_FLUSHED_EXCLUSION, r->path);
    }
    return 0;
}

/* A flushed file may be moved into the directory later, or may grow. */
static void remember_flush(struct capture *c, const struct flush_request *r)
{
    if (S_ISREG(r->mode)) {
        file_uses_note(&c->uses, r);
    }
}

/* Reads a request's message, if that has come. The request is then either finished, which frees its slot, or waits for
 * a cut. */
static void take_message(struct sync *s, struct requests *all, struct capture *c, struct request_slot *slot)
{
    struct flush_request r;
    ssize_t n = recv(slot->fd, &r, sizeof r, 0);
    int32_t answer;

    if (n < 0 && errno == EAGAIN) {
        return;
    }

    /* The sender has gone, or the message is malformed. */
    if (n <= (ssize_t)offsetof(struct flush_request, path) || r.kind > FLUSH_OPEN_READ_WRITE) {
        finish(all, slot, UNANSWERED);
        return;
    }
    r.path[(size_t)n - offsetof(struct flush_request, path) - 1] = '\0';

    /* This is only the notice of an open, whose sender expects no answer. */
    if (r.kind >= FLUSH_OPEN_APPEND) {
        file_uses_note(&c->uses, &r);
        finish(all, slot, UNANSWERED);
        return;
    }
    answer = first_answer(s, &r);
    if (answer != UNANSWERED) {
        remember_flush(c, &r);
        finish(all, slot, sync_ok(s) ? answer : EIO);
        return;
    }
    slot->message = malloc(sizeof r);
    if (slot->message == NULL) {
        finish(all, slot, EIO);
        return;
    }
    *slot->message = r;
    slot->state = REQUEST_NEW;
    if (all->since_ms == 0) {
        all->since_ms = clock_ms();
    }
}

/* Reads the messages that have come on earlier connections, and accepts new connections while there is room. */
void requests_receive(struct sync *s, struct requests *all, struct capture *c)
{
    if (all->listener < 0 || !sync_ok(s)) {
        return;
    }
    for (unsigned i = all->n; i-- > 0;) {
        if (all->slots[i].state == REQUEST_UNREAD) {
            take_message(s, all, c, &all->slots[i]);
        }
    }
    while (all->n < REQUESTS_MAX) {
        int fd = accept_waiting(all->listener);

        if (fd < 0 && errno == EAGAIN) {
            return;
        }
        if (fd < 0) {
            break;
        }
        all->slots[all->n++] = (struct request_slot){.fd = fd, .state = REQUEST_UNREAD};
        take_message(s, all, c, &all->slots[all->n - 1]);
    }

    /* The queue could not be emptied. It may hold notices of opens, so what is known of the writers may be out of
     * date. */
    file_uses_forget_all_writers(&c->uses);
}

/* ---- cuts ---- */

/* Has the kernel reported all that is flushed? It does that only for a name in a watched directory. */
static bool has_events(struct sync *s, const struct flush_request *r)
{
    char key[KEY_SIZE];
    struct stat st;

    if (r->kind != FLUSH_WRITES || r->n_links != 1 || !paths_key_of(s, r->path, key)) {
        return false;
    }
    return lstat(r->path, &st) == 0 && st.st_ino == r->inode;
}

struct mapping_marks {
    struct sync *sync;
    struct capture *capture;
};

static void mark_mapping(const struct mapping *m, void *ctx)
{
    const struct mapping_marks *marks = ctx;
    struct stat st;

    if (paths_key_of(marks->sync, m->path, (char[KEY_SIZE]){0})) {
        mapping_describe(m, &st);
        capture_mark_file(marks->sync, marks->capture, m->path, st.st_dev, st.st_ino);
    }
}

/* Marks the files of a flush whose changes the kernel may not have reported, such as stores into a mapping. */
static void mark_request(struct sync *s, struct capture *c, const struct flush_request *r)
{
    if (BUG(MAPPED)) {
        return;
    }
    if (r->kind == FLUSH_ALL) {
        file_uses_visit_mappings(false, mark_mapping, &(struct mapping_marks){s, c});
    } else if (S_ISREG(r->mode) && !has_events(s, r)) {
        capture_mark_file(s, c, r->path, (dev_t)r->device, (ino_t)r->inode);
    }
}

void requests_mark(struct sync *s, struct requests *all, struct capture *c)
{
    for (unsigned i = 0; i < all->n; i++) {
        struct request_slot *slot = &all->slots[i];

        if (slot->state == REQUEST_NEW) {
            mark_request(s, c, slot->message);
            slot->state = sync_ok(s) ? REQUEST_IN_CUT : REQUEST_NEW;
        }
    }
}

/* Returns the answer to a flush after a cut, or UNANSWERED while its file is being stored between cuts. */
static int32_t last_answer(struct sync *s, struct capture *c, const struct flush_request *r)
{
    int32_t answer = 0;
    char key[KEY_SIZE];

    for (struct large_file *f = c->large.first; f != NULL; f = f->next) {
        bool is_named = f->noted.st_ino == r->inode && f->noted.st_dev == r->device;

        if (large_file_can_be_stored(f) && (is_named || r->kind == FLUSH_ALL)) {
            f->is_flushed = true;
            answer = UNANSWERED;
        } else if (f->kind == LARGE_UNSTORED && is_named) {
            /* The file is over SYNC_FILE_MAX, and will never be stored. */
            return EIO;
        }
    }
    if (paths_key_of(s, r->path, key) && skipped_is_unreadable(s, key)) {
        return EIO;
    }
    return sync_ok(s) ? answer : EIO;
}

/* Answers the flushes whose files a published cut has stored. One whose large file is still unstored goes on
 * waiting. */
void requests_answer(struct sync *s, struct requests *all, struct capture *c)
{
    for (unsigned i = all->n; i-- > 0;) {
        struct request_slot *slot = &all->slots[i];
        int32_t answer;

        if (slot->state != REQUEST_IN_CUT && slot->state != REQUEST_ALONE) {
            continue;
        }
        answer = last_answer(s, c, slot->message);
        slot->state = REQUEST_ALONE;
        if (answer != UNANSWERED) {
            remember_flush(c, slot->message);
            finish(all, slot, answer);
        }
    }
}
