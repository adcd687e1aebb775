#include "vfs/util/path.h"

#include <limits.h>
#include <stdatomic.h>
#include <stdlib.h>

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
