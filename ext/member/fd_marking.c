/* See fd_marking.h. */
#include "ext/member/fd_marking.h"

#include <dirent.h>
#include <fcntl.h>
#include <nanomsg/nn.h>
#include <stdbool.h>
#include <stdio.h>
#include <unistd.h>
#include <uv.h>

#include "vfs/paths/own_fds.h"
#include "vfs/util/fd.h"
#include "vfs/util/rebind.h"

enum result { RETURNS_FD, FILLS_PAIR, RETURNS_DIR, RETURNS_FILE };

/* What libuv calls for a new event loop. The program may use the same libuv for its own loops. */
#define LOOP_CALLS(X)                                                                                                  \
    X(epoll_create1, RETURNS_FD)                                                                                       \
    X(eventfd, RETURNS_FD)                                                                                             \
    X(pipe2, FILLS_PAIR)

#define ALL_CALLS(X)                                                                                                   \
    LOOP_CALLS(X)                                                                                                      \
    X(open, RETURNS_FD)                                                                                                \
    X(open64, RETURNS_FD)                                                                                              \
    X(__open64_2, RETURNS_FD)                                                                                          \
    X(openat64, RETURNS_FD)                                                                                            \
    X(socket, RETURNS_FD)                                                                                              \
    X(accept4, RETURNS_FD)                                                                                             \
    X(opendir, RETURNS_DIR)                                                                                            \
    X(fopen64, RETURNS_FILE)

/* None of them has more arguments. Each is passed on as the register that it came in. */
typedef long (*open_fn)(long a, long b, long c, long d);

struct call {
    const char *name;
    _Atomic open_fn *real;
    open_fn replacement;
};

/* Moves a new descriptor above the standard three, and marks it as dust's. Returns its final number. */
static int mark_descriptor(int fd)
{
    bool is_standard = fd >= 0 && fd <= STDERR_FILENO;

    if (is_standard && fcntl(fd, F_GETFD) == 0) { /* fd_reserve has opened it for the program */
        return fd;
    }
    fd = fd_high(fd);
    own_fds_mark(fd);
    return fd;
}

/* Calls a function of the C library that opens something, and marks the descriptors that it yields. */
static long open_marked(open_fn real, enum result kind, long a, long b, long c, long d)
{
    long result;

    own_fds_enter();
    result = real(a, b, c, d);
    if (kind == RETURNS_FD) {
        result = mark_descriptor((int)result);
    } else if (kind == FILLS_PAIR && (int)result == 0) {
        own_fds_mark(((int *)a)[0]);
        own_fds_mark(((int *)a)[1]);
    } else if (kind == RETURNS_DIR && result != 0) {
        own_fds_mark(dirfd((DIR *)result));
    } else if (kind == RETURNS_FILE && result != 0) {
        own_fds_mark(fileno((FILE *)result));
    }
    own_fds_leave();
    return result;
}

#define DEFINE_ALWAYS(name, kind)                                                                                      \
    static _Atomic open_fn real_##name;                                                                                \
    static long always_##name(long a, long b, long c, long d)                                                          \
    {                                                                                                                  \
        return open_marked(real_##name, kind, a, b, c, d);                                                             \
    }
#define DEFINE_INSIDE(name, kind)                                                                                      \
    static long inside_##name(long a, long b, long c, long d)                                                          \
    {                                                                                                                  \
        return own_fds_is_inside() ? always_##name(a, b, c, d) : real_##name(a, b, c, d);                              \
    }
#define LIST_ALWAYS(name, kind) {#name, &real_##name, always_##name},
#define LIST_INSIDE(name, kind) {#name, &real_##name, inside_##name},

ALL_CALLS(DEFINE_ALWAYS)
LOOP_CALLS(DEFINE_INSIDE)

static const struct call all_calls[] = {ALL_CALLS(LIST_ALWAYS){NULL, NULL, NULL}};
static const struct call loop_calls[] = {LOOP_CALLS(LIST_INSIDE){NULL, NULL, NULL}};

static void redirect(const void *address, const struct call *calls)
{
    for (const struct call *call = calls; call->name != NULL; call++) {
        *call->real = (open_fn)rebind_find(call->name);
        if (*call->real != NULL) {
            rebind_in(address, call->name, (void *)call->replacement);
        }
    }
}

/* Makes the shared object that contains `address` mark all that it opens, and close without the guard. */
static void mark_all_of(const void *address, int (*real_close)(int))
{
    if (rebind_object_number(address) <= 0) { /* it makes its calls through the same slots as the program */
        return;
    }
    rebind_in(address, "close", (void *)real_close);
    redirect(address, all_calls);
}

void fd_marking_start(int (*real_close)(int))
{
    const void *libdust = all_calls;

    redirect((void *)uv_loop_init, loop_calls);
    mark_all_of((void *)nn_socket, real_close);
    mark_all_of(libdust, real_close); /* last, because the self-contained library contains the other two */
}
