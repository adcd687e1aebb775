/* Copies a file to standard output without dust's library: static_reader HOW FILE. In some of the ways it says "open" on stderr
 * meanwhile, and waits for a line. */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include <fcntl.h>
#include <linux/landlock.h>
#include <linux/openat2.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static const char *how;

static bool is(const char *name)
{
    return strcmp(how, name) == 0;
}

static int open_restricted(const char *path, unsigned resolve)
{
    struct open_how restricted = {.flags = O_RDONLY, .resolve = resolve};

    return (int)syscall(SYS_openat2, AT_FDCWD, path, &restricted, sizeof restricted);
}

/* As xz does. A kernel without Landlock leaves the rights as they are. */
static void give_up(uint64_t rights)
{
    long rules = is("sandbox") ? syscall(SYS_landlock_create_ruleset, &rights, sizeof rights, 0) : -1;

    if (rules >= 0 && prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0) {
        syscall(SYS_landlock_restrict_self, rules, 0);
    }
}

static int open_it(const char *path)
{
    char link[32];

    if (is("openat2") || is("beneath")) {
        return open_restricted(path, is("beneath") ? RESOLVE_BENEATH : 0);
    }
    if (is("in-root") || is("no-links")) {
        return open_restricted(path, is("in-root") ? RESOLVE_IN_ROOT : RESOLVE_NO_SYMLINKS);
    }
    if (is("reopen")) {
        snprintf(link, sizeof link, "/dev/fd/%d", open(path, O_PATH));
        return open(link, O_RDONLY);
    }
    if (is("like-sqlite")) {
        return open(path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    }
    return open(path, is("read-write") ? O_RDWR : O_RDONLY);
}

static bool copy(int fd)
{
    static char bytes[65536];
    struct stat st;
    ssize_t n;

    if (fd < 0 || fstat(fd, &st) != 0) {
        return false;
    }
    if (is("mmap")) {
        return write(1, mmap(NULL, (size_t)st.st_size, PROT_READ, MAP_SHARED, fd, 0), (size_t)st.st_size) == st.st_size;
    }
    if (is("sendfile")) {
        off_t at = 0;

        while (sendfile(1, fd, &at, (size_t)st.st_size) > 0) {
        }
        return at == st.st_size;
    }
    if (is("splice")) { /* as a program that does not call the C library for it */
        while ((n = syscall(SYS_splice, (long)fd, NULL, 1L, NULL, sizeof bytes, 0L)) > 0) {
        }
        return n == 0;
    }
    if (is("header") && (read(fd, bytes, 100) != 100 || write(1, bytes, 100) != 100)) {
        return false;
    }
    while ((n = read(fd, bytes, sizeof bytes)) > 0 && write(1, bytes, (size_t)n) == n) {
    }
    return n == 0;
}

int main(int argc, char **argv)
{
    char first[4096];
    int fd;

    how = argv[1];
    give_up(LANDLOCK_ACCESS_FS_EXECUTE);
    fd = open_it(argv[argc - 1]);
    give_up(2 * LANDLOCK_ACCESS_FS_MAKE_SYM - 1);
    if (is("lock")) {
        flock(fd, LOCK_EX);
    }
    if (is("lock") || is("again")) {
        (void)!pread(fd, first, sizeof first, 0);
    }
    if (is("pause") && read(fd, first, sizeof first) == sizeof first) {
        (void)!write(1, first, sizeof first);
    }
    if (is("late") || is("lock") || is("again") || is("pause")) {
        fputs("open\n", stderr);
        getchar();
    }
    if (fd < 0 || !copy(is("dup") ? dup(fd) : fd)) {
        perror(argv[argc - 1]);
        return 1;
    }
    return 0;
}
