/* See close_guard.h. The stand-ins run wherever the program closes a descriptor, so they take no lock and allocate nothing. */
#include "ext/member/close_guard.h"

#include <errno.h>
#include <limits.h>
#include <linux/close_range.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "ext/member/fd_marking.h"
#include "ext/member/opener.h"
#include "vfs/paths/own_fds.h"
#include "vfs/util/rebind.h"

#define OPENED_MEANWHILE_MAX 64u /* by dust's threads, above the highest marked descriptor */

/* Calls use atomic_load, because GCC 12 reads an atomic pointer plainly when it calls through it. */
static struct {
    int (*_Atomic close)(int fd);
    int (*_Atomic close_range)(unsigned first, unsigned last, int flags);
    void (*_Atomic closefrom)(int first);
    int (*_Atomic dup2)(int fd, int onto);
    int (*_Atomic dup3)(int fd, int onto, int flags);
    long (*_Atomic syscall)(long number, ...);
} real;

static _Atomic bool is_close_preloaded; /* it may then use syscall(), which must not lead back to it */

static _Atomic pid_t guarded_pid; /* this process, unless it is a child of vfork or clone */
static _Atomic pid_t member_pid;  /* the last process that has opened a member */

/* Stands in for close(). If the program names one of dust's descriptors, it reports success and leaves that open. */
static int guard_close(int fd)
{
    enum fd_owner owner = fd > STDERR_FILENO ? own_fds_owner(fd) : FD_OWNER_PROGRAM;

    if (owner == FD_OWNER_NONE) { /* not passed on, because dust may get this number at any moment */
        errno = EBADF;
        return -1;
    }
    if (owner == FD_OWNER_DUST && !own_fds_is_inside() && getpid() == guarded_pid) {
        return 0;
    }
    return atomic_load(&real.close)(fd);
}

/* Closes as guard_close does, with cancellation disabled. For the calls that are no cancellation points, as close()
 * is. */
static int close_uncancelled(int fd)
{
    int state, result;

    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &state);
    result = guard_close(fd);
    pthread_setcancelstate(state, NULL);
    return result;
}

/* Closes the program's descriptors in the part of a range where dust has some. Returns where the rest begins. */
static unsigned close_shared_part(unsigned first, unsigned last)
{
    int saved = errno;

    for (; first <= last && first <= (unsigned)own_fds_highest() + OPENED_MEANWHILE_MAX; first++) {
        close_uncancelled((int)first);
    }
    errno = saved;
    return first;
}

/* Stands in for close_range(), and spares dust's descriptors. */
static int guard_close_range(unsigned first, unsigned last, int flags)
{
    /* The kernel refuses an invalid range. Setting close-on-exec does no harm, because dust's descriptors all have
     * it. */
    if (first > last || ((unsigned)flags & CLOSE_RANGE_CLOEXEC) != 0 || getpid() != guarded_pid) {
        return atomic_load(&real.close_range)(first, last, flags);
    }
    /* The kernel checks the flags, and unshares if asked to. */
    if (atomic_load(&real.close_range)(UINT_MAX, UINT_MAX, flags) != 0) {
        return -1;
    }
    first = close_shared_part(first, last);
    return first <= last ? atomic_load(&real.close_range)(first, last, 0) : 0;
}

static void guard_closefrom(int first)
{
    if (getpid() == guarded_pid) {
        first = (int)close_shared_part(first > 0 ? (unsigned)first : 0, INT_MAX);
    }
    (atomic_load(&real.closefrom))(first);
}

/* May dup2 or dup3 replace the descriptor `onto`? If not, errno is EBUSY. */
static bool may_replace(int fd, int onto)
{
    if (onto <= STDERR_FILENO || onto == fd || getpid() != member_pid || own_fds_owner(onto) != FD_OWNER_DUST) {
        return true;
    }
    errno = EBUSY;
    return false;
}

static int guard_dup2(int fd, int onto)
{
    return may_replace(fd, onto) ? atomic_load(&real.dup2)(fd, onto) : -1;
}

static int guard_dup3(int fd, int onto, int flags)
{
    return may_replace(fd, onto) ? atomic_load(&real.dup3)(fd, onto, flags) : -1;
}

/* Stands in for syscall(), through which programs also close descriptors. Every argument is passed on as the register
 * that it came in. */
static long guard_syscall(long number, long a, long b, long c, long d, long e, long f)
{
    if (number == SYS_close && !is_close_preloaded) {
        return close_uncancelled((int)a);
    }
    if (number == SYS_close_range) {
        return guard_close_range((unsigned)a, (unsigned)b, (int)c);
    }
    return atomic_load(&real.syscall)(number, a, b, c, d, e, f);
}

/* musl has no close_range(), but programs can make the system call. */
static int close_range_by_syscall(unsigned first, unsigned last, int flags)
{
    return (int)atomic_load(&real.syscall)(SYS_close_range, first, last, flags);
}

/* Compares with a function that glibc and musl both have, and that no preloaded library replaces. */
static bool is_in_libc(void *function)
{
    return rebind_object_number(function) == rebind_object_number(rebind_find("__errno_location"));
}

static void note_process(void)
{
    guarded_pid = getpid();
}

/* Redirects the functions that close descriptors in all loaded objects, and starts marking dust's own descriptors. */
static void install(void)
{
    bool is_library = rebind_object_number(&real) > 0;

    if (&dust_opener != NULL || !is_library) { /* the command knows what it closes */
        return;
    }
    real.close = rebind_find("close");
    real.close_range = rebind_find("close_range");
    real.closefrom = rebind_find("closefrom");
    real.dup2 = rebind_find("dup2");
    real.dup3 = rebind_find("dup3");
    real.syscall = rebind_find("syscall");
    if (real.close_range == NULL) {
        real.close_range = close_range_by_syscall;
    }
    if (real.close == NULL || !own_fds_start(real.close)) {
        return;
    }

    /* The handler runs after fork, but not after vfork or clone. That is how the stand-ins tell those children
     * apart. */
    note_process();
    pthread_atfork(NULL, NULL, note_process);
    rebind_everywhere("close", (void *)guard_close);
    rebind_everywhere("close_range", (void *)guard_close_range);
    rebind_everywhere("closefrom", (void *)guard_closefrom);
    rebind_everywhere("dup2", (void *)guard_dup2);
    rebind_everywhere("dup3", (void *)guard_dup3);
    is_close_preloaded = !is_in_libc((void *)real.close);
    if (is_in_libc((void *)real.syscall)) { /* that of `dust run` stays in front, because it looks at who calls it */
        rebind_everywhere("syscall", (void *)guard_syscall);
    }
    fd_marking_start(real.close);
}

void close_guard_start(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, install);
    member_pid = getpid();
}
