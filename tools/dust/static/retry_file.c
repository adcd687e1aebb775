/* retry_file - gives the program's loader a path to the libdust-retry.so inside the static command.
 *
 * Every process of the program opens that path, and glibc's loader prints an error if it cannot. A file in memory needs no
 * writable directory, but only this user can reach it, through /proc. So a program that could change its user gets a real file.
 * That is never in the data directory, whose owner could then choose the code that root runs.
 *
 * The real file is named after its content, is shared by all runs, and stays.
 *
 * Failure case: there is no place for it. The program runs without the library, after a warning. */
#include <fcntl.h>
#include <inttypes.h>
#include <linux/capability.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <xxhash.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/run/preloading.h"
#include "vfs/util/fd.h"

#define READ_BY_ALL 0444

/* From embed.sh. */
extern const unsigned char retry_library[];
extern const size_t retry_library_size;

/* Does the file have the library, on a file system that lets it run? */
static bool is_usable(int fd)
{
    struct stat st;
    void *mapped = fstat(fd, &st) == 0 && st.st_uid == geteuid() && (size_t)st.st_size == retry_library_size
                       ? mmap(NULL, retry_library_size, PROT_READ | PROT_EXEC, MAP_PRIVATE, fd, 0)
                       : MAP_FAILED;
    bool is_same = mapped != MAP_FAILED && memcmp(mapped, retry_library, retry_library_size) == 0;

    if (mapped != MAP_FAILED) {
        munmap(mapped, retry_library_size);
    }
    return is_same;
}

static bool fill(int fd)
{
    return write(fd, retry_library, retry_library_size) == (ssize_t)retry_library_size &&
           fchmod(fd, READ_BY_ALL) == 0 && is_usable(fd);
}

/* Puts the library into a file in memory, and gives its path in /proc. The descriptor stays open in this process, which
 * outlives the program. */
static bool place_in_memory(char path[PATH_MAX])
{
    int fd = memfd_create(RETRY_LIBRARY, MFD_CLOEXEC);
    char process[16] = "";

    /* The program can follow that path only if this process is dumpable, and only by the pid that /proc knows. */
    if (fd >= 0 && fill(fd) && prctl(PR_GET_DUMPABLE) == 1 && readlink("/proc/self", process, sizeof process - 1) > 0) {
        snprintf(path, PATH_MAX, "/proc/%s/fd/%d", process, fd);
        return true;
    }
    fd_close(fd);
    return false;
}

/* Can every user enter the directory, and none but root replace a file of ours in it? */
static bool is_safe(const char *dir)
{
    struct stat st;

    return stat(dir, &st) == 0 && st.st_uid == 0 && (st.st_mode & S_IXOTH) != 0 &&
           ((st.st_mode & (S_IWGRP | S_IWOTH)) == 0 || (st.st_mode & S_ISVTX) != 0);
}

/* Returns whether the file has the library, and then locks it. The lock lasts as long as this process, and keeps
 * systemd-tmpfiles from removing the file. */
static bool keep(const char *path)
{
    int fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    struct stat st;

    if (fd >= 0 && fstat(fd, &st) == 0 && (st.st_mode & ALLPERMS) == READ_BY_ALL && is_usable(fd)) {
        flock(fd, LOCK_SH | LOCK_NB);
        return true;
    }
    fd_close(fd);
    return false;
}

/* Writes the library to `path`. It uses a temporary name first, so that another run never loads half a file. */
static bool create(const char *path)
{
    char draft[PATH_MAX + 8];
    bool is_made;
    int fd;

    snprintf(draft, sizeof draft, "%s.XXXXXX", path);
    fd = mkostemp(draft, O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    is_made = fill(fd) && rename(draft, path) == 0;
    if (!is_made) {
        unlink(draft);
    }
    close(fd);
    return is_made;
}

/* Finds or creates a file with the library, in the first safe directory that takes it. In a container with a read-only
 * root, only /dev may be left. The dot hides the file from an entrypoint that empties a directory. */
static bool place_in_file(char path[PATH_MAX])
{
    static const char *const places[] = {"/run", "/var/tmp", "/tmp", "/dev/shm", "/dev"};
    uint64_t hash = XXH64(retry_library, retry_library_size, 0);

    for (size_t i = 0; i < sizeof places / sizeof places[0]; i++) {
        snprintf(path, PATH_MAX, "%s/.libdust-retry-%016" PRIx64 ".so", places[i], hash);
        if (is_safe(places[i]) && (keep(path) || (create(path) && keep(path)))) {
            return true;
        }
    }
    return false;
}

/* Returns whether the program could change its user, and so lose its access to this process's files in /proc. /proc
 * also refuses a process that has given up a capability which this one has. */
static bool may_change_identity(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3];

    return syscall(SYS_capget, &header, sets) != 0 ||
           (sets[0].permitted & (1U << CAP_SETUID | 1U << CAP_SETGID | 1U << CAP_SETPCAP)) != 0;
}

int preloading_find_retry(char path[PATH_MAX])
{
    if ((!may_change_identity() && place_in_memory(path)) || place_in_file(path)) {
        return EXIT_OK;
    }
    path[0] = '\0';
    log_warning(
        "cannot write " RETRY_LIBRARY " to /run, /tmp or /dev. Without it, a dynamically linked program reads more "
        "slowly, and a signal can make its SQLite report an error. Mount a tmpfs with the option exec at /run, or run "
        "dust as the program's user");
    return EXIT_OK;
}
