/* Preloaded, it makes the kernel seem to have pages of PAGE_BYTES: mappings begin at such a page, and a call with an address
 * or an offset that does not is refused. It appends "CALL ok" or "CALL refused" to the file LOG_PATH for each call. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifndef PAGE_BYTES
#define PAGE_BYTES 65536
#define LOG_PATH "/dev/null"
#endif

// NOLINTBEGIN(readability-inconsistent-declaration-parameter-name,performance-no-int-to-ptr)
static bool is_refused(const char *call, uintptr_t place)
{
    bool refused = place % PAGE_BYTES != 0;
    int fd = (int)syscall(SYS_openat, AT_FDCWD, LOG_PATH, O_WRONLY | O_APPEND | O_CLOEXEC);
    char line[64];

    syscall(SYS_write, fd, line, snprintf(line, sizeof line, "%s %s\n", call, refused ? "refused" : "ok"));
    syscall(SYS_close, fd);
    if (refused) {
        errno = EINVAL;
    }
    return refused;
}

static void *map_aligned(size_t n, int protection, int flags, int fd, off_t offset)
{
    long room = syscall(SYS_mmap, NULL, n + PAGE_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0L);

    if (room == -1) {
        return MAP_FAILED;
    }
    room = (room + PAGE_BYTES - 1) / PAGE_BYTES * PAGE_BYTES;
    return (void *)syscall(SYS_mmap, room, n, protection, flags | MAP_FIXED, fd, offset);
}

void *mmap64(void *at, size_t n, int protection, int flags, int fd, off64_t offset)
{
    bool is_fixed = (flags & MAP_FIXED) != 0;

    if (is_refused("mmap", (uintptr_t)offset | (is_fixed ? (uintptr_t)at : 0))) {
        return MAP_FAILED;
    }
    return is_fixed ? (void *)syscall(SYS_mmap, at, n, protection, flags, fd, offset)
                    : map_aligned(n, protection, flags, fd, offset);
}

void *mmap(void *at, size_t n, int protection, int flags, int fd, off_t offset)
{
    return mmap64(at, n, protection, flags, fd, offset);
}

int munmap(void *at, size_t n)
{
    return is_refused("munmap", (uintptr_t)at) ? -1 : (int)syscall(SYS_munmap, at, n);
}

int madvise(void *at, size_t n, int advice)
{
    return is_refused("madvise", (uintptr_t)at) ? -1 : (int)syscall(SYS_madvise, at, n, advice);
}

/* The program and its libraries were mapped with the real page size, which getauxval() still gives. */
int mprotect(void *at, size_t n, int protection)
{
    Dl_info object;

    if (dladdr(at, &object) != 0 || dladdr((char *)at + n - 1, &object) != 0) {
        return (int)syscall(SYS_mprotect, at, n, protection);
    }
    return is_refused("mprotect", (uintptr_t)at) ? -1 : (int)syscall(SYS_mprotect, at, n, protection);
}

int msync(void *at, size_t n, int flags)
{
    return is_refused("msync", (uintptr_t)at) ? -1 : (int)syscall(SYS_msync, at, n, flags);
}

/* The kernel allows a hole in a part of a page. But on a full disk, a write to the rest of that page then raises SIGBUS. */
int fallocate64(int fd, int mode, off64_t offset, off64_t n)
{
    if ((mode & FALLOC_FL_PUNCH_HOLE) != 0 && is_refused("punch", (uintptr_t)(offset | n))) {
        return -1;
    }
    return (int)syscall(SYS_fallocate, fd, mode, offset, n);
}

int getpagesize(void)
{
    return PAGE_BYTES;
}

long sysconf(int name)
{
    return name == _SC_PAGESIZE ? PAGE_BYTES : ((long (*)(int))dlsym(RTLD_NEXT, "sysconf"))(name);
}
// NOLINTEND(readability-inconsistent-declaration-parameter-name,performance-no-int-to-ptr)
