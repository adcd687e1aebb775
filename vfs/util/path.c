#include "vfs/util/path.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

static bool copy_out(const char *real, char out[PATH_SIZE])
{
    if (real == NULL || strlen(real) >= PATH_SIZE) {
        return false;
    }
    memcpy(out, real, strlen(real) + 1);
    return true;
}

/* Resolves a path as realpath does, with little stack. realpath needs PATH_MAX bytes, which the stack cannot spare.
 * libdust-run.so comes here from the program's open(), where allocating may be unsafe and waiting is. So there is one
 * buffer, and only a thread that finds it taken allocates. */
bool path_resolve(const char *path, char out[PATH_SIZE])
{
    static atomic_flag is_taken = ATOMIC_FLAG_INIT;
    static char buffer[PATH_MAX];
    bool is_resolved;

    if (atomic_flag_test_and_set(&is_taken)) {
        char *real = realpath(path, NULL);

        is_resolved = copy_out(real, out);
        free(real);
        return is_resolved;
    }
    is_resolved = copy_out(realpath(path, buffer), out);
    atomic_flag_clear(&is_taken);
    return is_resolved;
}

int path_move_to_free_name(const char *from, const char *to)
{
    int result = renameat2(AT_FDCWD, from, AT_FDCWD, to, RENAME_NOREPLACE);

    if (result == 0 || (errno != EINVAL && errno != ENOSYS)) {
        return result;
    }
    if (lstat(to, &(struct stat){0}) == 0) {
        errno = EEXIST;
        return -1;
    }
    return rename(from, to);
}
