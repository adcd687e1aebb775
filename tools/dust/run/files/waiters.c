#include "tools/dust/run/files/waiters.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "tools/dust/run/files/accepting.h"
#include "vfs/db/barrier.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define PROGRESS_MS 250U

static const char *socket_path(const struct sync *s, int64_t token, char out[DATA_PATH_SIZE])
{
    return data_file(out, DATA_PATH_SIZE, s->settings->first, BARRIER_SOCKET, (unsigned long long)token);
}

void waiters_remove_socket(const struct sync *s, int64_t token)
{
    unlink(socket_path(s, token, (char[DATA_PATH_SIZE]){0}));
}

/* Binds the socket, for its owner only, and creates the pipe of the busy sign. Returns false with errno. */
static bool start_listening(struct waiters *w, const struct sockaddr_un *address)
{
    if (fchmod(w->listener, S_IRUSR | S_IWUSR) != 0) {
        return false;
    }
    if (bind(w->listener, (const struct sockaddr *)address, sizeof *address) != 0) {
        return false;
    }
    if (listen(w->listener, SOMAXCONN) != 0) {
        return false;
    }
    return pipe2(w->busy, O_NONBLOCK | O_CLOEXEC) == 0;
}

/* Begins to listen for the program's commits, on a socket that is named after the holder's token. */
bool waiters_open(struct sync *s, struct waiters *w, int events)
{
    struct sockaddr_un address;
    int directory = barrier_address(DATA_DIR(s->settings->first), (uint64_t)s->local.token, &address);
    char path[DATA_PATH_SIZE];

    *w = (struct waiters){.events = events, .busy = {-1, -1}};
    unlink(socket_path(s, s->local.token, path));
    w->listener = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (directory < 0 || w->listener < 0 || !start_listening(w, &address)) {
        err_sys(sync_error(s), errno, "cannot listen on %s", path);
    }
    fd_close(directory);
    ownership_inherit(path);

    /* No cut has been made yet, so every commit has to ask. */
    waiters_set_busy(w, true);
    return sync_ok(s);
}

void waiters_close(struct waiters *w)
{
    const int own[] = {w->listener, w->busy[0], w->busy[1]};

    waiters_set_busy(w, true);
    for (size_t i = 0; i < sizeof own / sizeof own[0]; i++) {
        fd_close(own[i]);
    }
    while (w->n > 0) {
        close(w->sockets[--w->n]);
    }
}

void waiters_set_busy(struct waiters *w, bool is_busy)
{
    if (is_busy && !w->is_busy) {
        (void)!write(w->busy[1], "", 1);
    } else if (!is_busy && w->is_busy) {
        (void)!read(w->busy[0], &(char){0}, 1);
    }
    w->is_busy = is_busy;
}

bool waiters_need_not_wait(const struct waiters *w)
{
    struct pollfd signs[BARRIER_SIGNS] = {{w->events, POLLIN, 0}, {w->busy[0], POLLIN, 0}};

    return w->listener >= 0 && poll(signs, BARRIER_SIGNS, 0) == 0;
}

void waiters_accept(struct waiters *w)
{
    for (int fd; w->n < WAITERS_MAX && (fd = accept_waiting(w->listener)) >= 0;) {
        w->sockets[w->n++] = fd;
    }
}

void waiters_tell_progress(struct waiters *w)
{
    const struct err progress = {.code = BARRIER_PROGRESS};

    if (clock_ms() - w->told_ms < PROGRESS_MS) {
        return;
    }
    w->told_ms = clock_ms();
    for (unsigned i = 0; i < w->n; i++) {
        send(w->sockets[i], &progress, sizeof progress, MSG_NOSIGNAL);
    }
}

/* Sends the result to the oldest n commits, and closes their connections. Each also gets the descriptors of the event
 * queue and the busy sign, by which later commits can tell that they need not ask. */
void waiters_answer(struct waiters *w, unsigned n, const struct err *result)
{
    const int signs[BARRIER_SIGNS] = {w->events, w->busy[0]};
    union barrier_control control = {
        .header = {.cmsg_len = CMSG_LEN(sizeof signs), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS}};
    const struct msghdr message = {.msg_iov = &(struct iovec){(void *)result, sizeof *result},
        .msg_iovlen = 1,
        .msg_control = &control,
        .msg_controllen = sizeof control};

    assert(n <= w->n);
    memcpy(CMSG_DATA(&control.header), signs, sizeof signs);
    for (unsigned i = 0; i < n; i++) {
        sendmsg(w->sockets[i], &message, MSG_NOSIGNAL);
        close(w->sockets[i]);
    }
    w->n -= n;
    memmove(w->sockets, w->sockets + n, w->n * sizeof w->sockets[0]);
}
