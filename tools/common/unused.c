#include "tools/common/unused.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "vfs/util/data_dir.h"

static const char *mark_of(const char *path, char out[PATH_SIZE])
{
    return snprintf(out, PATH_SIZE, "%s" DATA_SUFFIX "/" DATA_UNUSED, path) < PATH_SIZE ? out : "";
}

void unused_mark(const char *path)
{
    char mark[PATH_SIZE];
    long fd = syscall(SYS_openat, AT_FDCWD, mark_of(path, mark), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

    if (fd >= 0) {
        close((int)fd);
    }
}

void unused_unmark(const char *path)
{
    char mark[PATH_SIZE];

    syscall(SYS_unlinkat, AT_FDCWD, mark_of(path, mark), 0);
}

bool unused_is_marked(const char *path)
{
    char mark[PATH_SIZE];

    return syscall(SYS_faccessat, AT_FDCWD, mark_of(path, mark), F_OK) == 0;
}
