/* A library for `dust run --files` that holds up the thread which watches the files. Four files in the working directory control it.
 *
 *   slow     Each opening of a file takes as many milliseconds as this has bytes, half before and half after.
 *   slow-out While this exists, creating a file to write it out takes 400 ms.
 *   broken   While this exists, opening a file fails with EIO.
 *   pause    The queue of events is not read while this is locked. The library creates it. */
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <sys/file.h>
#include <sys/inotify.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static _Thread_local int queue = -1;

int inotify_add_watch(int fd, const char *path, uint32_t mask)
{
    if ((mask & IN_EXCL_UNLINK) != 0) {
        queue = fd;
    }
    return (int)syscall(SYS_inotify_add_watch, fd, path, mask);
}

static bool is_watchers_read(int flags)
{
    return queue >= 0 && (flags & (O_DIRECTORY | O_ACCMODE)) == O_RDONLY;
}

static void delay(int flags)
{
    int error = errno;
    struct stat st;

    if (is_watchers_read(flags) && stat("slow", &st) == 0) {
        usleep((useconds_t)st.st_size * 500);
    }
    errno = error;
}

int slow_openat(int directory, const char *name, int flags, mode_t mode) __asm__("openat64");
int slow_openat(int directory, const char *name, int flags, mode_t mode)
{
    int fd;

    if (is_watchers_read(flags) && access("broken", F_OK) == 0) {
        errno = EIO;
        return -1;
    }
    if ((flags & O_EXCL) != 0 && directory != AT_FDCWD && access("slow-out", F_OK) == 0) {
        usleep(400000);
    }
    delay(flags);
    fd = (int)syscall(SYS_openat, directory, name, flags, mode);
    delay(flags);
    return fd;
}

int slow_ioctl(int fd, unsigned long request, void *argument) __asm__("ioctl");
int slow_ioctl(int fd, unsigned long request, void *argument)
{
    int lock = fd == queue && request == FIONREAD ? open("pause", O_RDONLY | O_CREAT | O_CLOEXEC, 0600) : -1, rv;

    if (lock >= 0) {
        flock(lock, LOCK_SH);
    }
    rv = (int)syscall(SYS_ioctl, fd, request, argument);
    if (lock >= 0) {
        flock(lock, LOCK_UN);
        close(lock);
    }
    return rv;
}
