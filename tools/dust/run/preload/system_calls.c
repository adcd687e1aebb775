/* system_calls - libuv, and so Node.js, makes some calls through syscall() although the C library has functions for them. Those
 * that may be about a database are turned into the functions, which the other files here stand in for. */
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/run/preload/flush_calls.h"
#include "tools/dust/run/preload/interpose.h"
#include "tools/dust/run/preload/look_calls.h"
#include "tools/dust/run/preload/opened.h"
#include "tools/dust/run/preload/program.h"

/* The static command's library has to load with C libraries that lack this. libdust does not run with those. */
#pragma weak close_range

/* Treats the calls that a program makes through syscall() like the C library's functions of the same names. Every
 * argument is passed on as the register that it came in. */
INTERPOSE(long, syscall, (long number, void *a, void *b, void *c, void *d, void *e, void *f))
{
    int fd = (int)(long)a;

    if (number == SYS_statx) {
        return look_at_statx((int)next_syscall()(number, a, b, c, d, e, f), fd, b, e, CALLER);
    }
    if (number == SYS_close && opened_has(fd) && program_enter(CALLER)) {
        program_leave(0, errno);
        return close(fd);
    }
#ifdef __GLIBC__
    if (number == SYS_close_range && program.has_dust) { /* ext/member/close_guard.h */
        return close_range((unsigned)fd, (unsigned)(long)b, (int)(long)c);
    }
#endif
    if (number == SYS_fsync || number == SYS_fdatasync) {
        return flush_calls_after_flush((int)next_syscall()(number, a, b, c, d, e, f), fd, CALLER);
    }
    if (number == SYS_copy_file_range && (opened_has(fd) || program.has_files)) {
        return copy_file_range(fd, b, (int)(long)c, d, (size_t)e, (unsigned)(long)f);
    }
    return next_syscall()(number, a, b, c, d, e, f);
}
