#include "vfs/paths/open_sign.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "vfs/paths/data_dir.h"

/* It makes the system call itself, because the preloaded library replaces the C library's functions. */
void open_sign_give(const char *database)
{
    int saved = errno;

    syscall(SYS_utimensat, AT_FDCWD, DATA_FILE(database, DATA_OPENS), NULL, AT_SYMLINK_NOFOLLOW);
    errno = saved;
}
