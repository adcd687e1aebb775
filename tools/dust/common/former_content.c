#include "tools/dust/common/former_content.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "vfs/paths/data_dir.h"
#include "vfs/paths/hand_out_mark.h"
#include "vfs/paths/ownership.h"
#include "vfs/util/fd.h"

#define DIRECTORY_FLAGS (O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
#define RESERVE_MAX ((int64_t)2 << 30)
#define SIZES_FILE SYNC_FILE_PREFIX "former.sizes"
#define N_HOURS 25
#define HOUR_S 3600
#define MEBIBYTE (1 << 20)

struct sizes {
    uint32_t hour;               /* since 1970 */
    uint32_t mebibytes[N_HOURS]; /* from that hour backwards */
};

int create_private_parents(char *path, size_t start)
{
    int parent = AT_FDCWD;

    for (char *slash = strchr(path + start, '/'); slash != NULL && parent != -1; slash = strchr(path, '/')) {
        int above = parent;

        *slash = '\0';
        parent = mkdirat(above, path, S_IRWXU) == 0 || errno == EEXIST ? openat(above, path, DIRECTORY_FLAGS) : -1;
        *slash = '/';
        path = slash + 1;
        if (above >= 0) {
            int saved = errno;

            close(above);
            errno = saved;
        }
    }
    return parent;
}

int former_content_place(const char *top, const char *name, unsigned n_versions, char out[PATH_MAX])
{
    time_t now = time(NULL);
    char minute[64];
    size_t length = strftime(minute, sizeof minute, FORMER_CONTENT_MINUTE, gmtime_r(&now, &(struct tm){0}));
    int error = EEXIST;

    for (unsigned i = 1; i <= n_versions && (error == EEXIST || error == ENOTDIR); i++) {
        int parent;

        if (snprintf(out, PATH_MAX, "%s/" FORMER_CONTENT_DIR "/%s/%s", top, minute, name) >= PATH_MAX) {
            errno = ENAMETOOLONG;
            return -1;
        }
        parent = create_private_parents(out, strlen(top) + 1);
        error = parent < 0 ? errno : EEXIST;
        if (parent >= 0) {
            if (fstatat(parent, patterns_file_name(name), &(struct stat){0}, AT_SYMLINK_NOFOLLOW) != 0) {
                return parent;
            }
            close(parent);
        }
        snprintf(minute + length, sizeof minute - length, ".%u", i + 1);
    }
    errno = error;
    return -1;
}

bool former_content_path(const char *first, const char *name, char out[PATH_MAX])
{
    const char *slash = strrchr(first, '/');
    char top[PATH_SIZE] = ".";
    int parent;

    if (slash != NULL) {
        snprintf(top, sizeof top, "%.*s", (int)(slash - first), first);
    }
    parent = former_content_place(top, name, FORMER_VERSIONS_MAX, out);
    fd_close(parent);
    return parent >= 0;
}

int64_t former_content_room(const char *path)
{
    struct statvfs disk;
    int64_t tenth;

    if (statvfs(path, &disk) != 0) {
        return 0;
    }
    tenth = (int64_t)(disk.f_blocks * disk.f_frsize / 10);
    return (int64_t)(disk.f_bavail * disk.f_frsize) - (tenth < RESERVE_MAX ? tenth : RESERVE_MAX);
}

static struct sizes read_sizes(const char *first)
{
    struct sizes sizes = {.hour = 0};

    fd_read_start(DATA_FILE(first, SIZES_FILE), O_NOFOLLOW | O_NONBLOCK, &sizes, sizeof sizes);
    return sizes;
}

void former_content_note_size(const char *first, int64_t bytes, time_t now)
{
    uint32_t hour = (uint32_t)(now / HOUR_S), mebibytes = (uint32_t)(bytes / MEBIBYTE + 1);
    struct sizes sizes = read_sizes(first);
    struct stat st;
    int fd;

    if ((hour == sizes.hour && mebibytes <= sizes.mebibytes[0]) || former_content_is_paused(first)) {
        return;
    }
    if (hour != sizes.hour) {
        memmove(sizes.mebibytes + 1, sizes.mebibytes, (N_HOURS - 1) * sizeof mebibytes);
    }
    sizes.hour = hour;
    sizes.mebibytes[0] = mebibytes;
    fd = ownership_open(DATA_FILE(first, SIZES_FILE), O_WRONLY | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) {
        return;
    }
    if (fstat(fd, &st) == 0 && st.st_nlink == 1) { /* root must not be led to write a file elsewhere */
        (void)!write(fd, &sizes, sizeof sizes);
    } else {
        unlink(DATA_FILE(first, SIZES_FILE));
    }
    close(fd);
}

int64_t former_content_largest_size(const char *first)
{
    struct sizes sizes = read_sizes(first);
    int64_t largest = 0;

    for (size_t i = 0; i < N_HOURS; i++) {
        largest = sizes.mebibytes[i] > largest ? sizes.mebibytes[i] : largest;
    }
    return largest * MEBIBYTE;
}

bool former_content_is_paused(const char *first)
{
    return hand_out_is_marked(first);
}
