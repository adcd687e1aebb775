#include "tools/dust/run/preload/writes.h"
#include "tools/dust/run/preload/command_mark.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/common/local_files.h"
#include "vfs/util/fd.h"
#include "vfs/util/path.h"

static char member[PATH_SIZE]; /* empty: nothing is noted */

static void note_descriptor(int fd, int flags)
{
    char path[PATH_SIZE];

    if (symlink_read(FD_LINK(fd), path, sizeof path) && path[0] == '/') {
        local_files_note(member, getenv("DUST_DB"), path, flags);
    }
}

void writes_opened(const char *path, int flags, int fd)
{
    int saved = errno;

    if (fd >= 0 && member[0] != '\0' && (flags & O_ACCMODE) != O_RDONLY && !local_files_ignores_name(path)) {
        note_descriptor(fd, flags);
    }
    errno = saved;
}

void writes_opened_stream(const char *path, const char *mode, FILE *stream)
{
    if (stream != NULL && (mode[0] != 'r' || strchr(mode, '+') != NULL)) {
        writes_opened(path, O_WRONLY, fileno(stream));
    }
}

void writes_renamed(int dirfd, const char *path, int result)
{
    int saved = errno, fd = -1;

    /* The descriptor gives the full path. With O_PATH, closing it releases none of the program's locks. */
    if (result == 0 && member[0] != '\0' && !local_files_ignores_name(path)) {
        fd = (int)syscall(SYS_openat, dirfd, path, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    }
    if (fd >= 0) {
        note_descriptor(fd, 0);
        close(fd);
    }
    errno = saved;
}

/* What dust's own command writes, such as a backup, is not the application's. */
__attribute__((constructor)) static void find_member(void)
{
    const char *path = getenv(LOCAL_FILES_VARIABLE);

    if (path != NULL && path[0] == '/' && !is_in_command()) {
        snprintf(member, sizeof member, "%s", path);
    }
}
