/* A library for LD_PRELOAD. A thread that has called slow_lookups() now and then pauses before it looks a file up, as if it
 * had lost the processor. That widens every race between an open and a change of the database's files.
 *
 * A call that matches HELD_LOOKUPS instead waits until the test lets it go on (tests/lib/held_lookups.py). So does the
 * end of the process, which counts as the call "exit now". */
#undef _FILE_OFFSET_BITS
#undef _FORTIFY_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#define ONE_IN 6
#define PAUSE_MAX_NS 12000000
#define DEAD_STACK_BYTES 32768

void slow_lookups(unsigned seed);

static _Thread_local unsigned state; /* 0 in the other threads */

void slow_lookups(unsigned seed)
{
    state = seed | 1;
}

static void pause_sometimes(void)
{
    if (state != 0 && rand_r(&state) % ONE_IN == 0) {
        nanosleep(&(struct timespec){.tv_nsec = rand_r(&state) % PAUSE_MAX_NS}, NULL);
    }
}

/* Connects to the test, if that is listening, tells it the thread's id, and waits until it hangs up. */
static void hold_if_asked(const char *call, const char *path)
{
    const char *pattern = getenv("HELD_LOOKUPS"), *name = getenv("HELD_LOOKUPS_SOCKET");
    struct sockaddr_un test = {.sun_family = AF_UNIX};
    socklen_t len = offsetof(struct sockaddr_un, sun_path) + 1;
    char text[PATH_MAX];
    int fd;

    if (pattern == NULL || name == NULL) {
        return;
    }
    snprintf(text, sizeof text, "%s %s", call, path);
    if (fnmatch(pattern, text, FNM_EXTMATCH) != 0) {
        return;
    }
    len += (socklen_t)snprintf(test.sun_path + 1, sizeof test.sun_path - 1, "%s", name);
    fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return;
    }
    if (connect(fd, (struct sockaddr *)&test, len) == 0) {
        pid_t thread = gettid();

        send(fd, &thread, sizeof thread, MSG_NOSIGNAL);
        while (read(fd, text, 1) < 0 && errno == EINTR) {
        }
    }
    close(fd);
}

/* Overwrites the stack frames that have ended, so that a thread which still uses them fails. */
__attribute__((destructor)) static void hold_exit(void)
{
    char stack[DEAD_STACK_BYTES];

    memset(stack, 'x', sizeof stack);
    stpcpy(stack, "now");
    hold_if_asked("exit", stack);
}

int open64(const char *file, int oflag, ...)
{
    mode_t mode = 0;
    va_list rest;

    va_start(rest, oflag);
    if ((oflag & O_CREAT) != 0 || (oflag & O_TMPFILE) == O_TMPFILE) {
        mode = va_arg(rest, mode_t);
    }
    va_end(rest);
    hold_if_asked("open", file);
    return openat64(AT_FDCWD, file, oflag, mode);
}

int access(const char *name, int type)
{
    pause_sometimes();
    return faccessat(AT_FDCWD, name, type, 0);
}

int stat64(const char *restrict file, struct stat64 *restrict buf)
{
    /* Not fstatat(): under `dust run`, that call would pass through dust's library a second time. */
    typeof(stat64) *next = (typeof(stat64) *)dlsym(RTLD_NEXT, "stat64");

    pause_sometimes();
    hold_if_asked("stat", file);
    return next(file, buf);
}
