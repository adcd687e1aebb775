/* former_databases - with --data, the copy of a dropped or replaced database waits in the member's directory `databases`, until
 * `dust run` collects it (tools/dust/run/former_expiry.h). Its maker may be another user, who cannot enter FORMER_CONTENT_DIR.
 *
 * Invariant: a copy gets the name of former_database_path only when it is complete. Any thread. */
#ifndef DUST_VFS_UTIL_FORMER_DATABASES_H
#define DUST_VFS_UTIL_FORMER_DATABASES_H

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/sync_names.h"

#define FORMER_PREFIX "former-"
#define FORMER_PARTIAL_PREFIX "partial-" /* is written under the shared lock */
#define FORMER_SLASH '\t'                /* no database's name has a control character */

static inline const char *former_database_path(
    const char *first, const char *name, uint64_t id, char out[DATA_PATH_SIZE])
{
    size_t n = strlen(data_file(out, DATA_PATH_SIZE, first, DATA_OTHERS "/" FORMER_PREFIX "%020" PRIu64, id));

    snprintf(out + n, DATA_PATH_SIZE - n, "/%s", name);
    for (char *slash = strchr(out + n, '/'); slash != NULL; slash = strchr(slash, '/')) {
        *slash = FORMER_SLASH;
    }
    return out;
}

/* Nothing is collected while somebody has LOCK_SH. Returns a descriptor for placement_unlock, or -1. */
static inline int former_databases_lock(const char *first, int operation)
{
    int fd = ownership_open(
        DATA_FILE(first, SYNC_FILE_PREFIX "former.lock"), O_RDONLY | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);

    if (fd >= 0 && flock(fd, operation) != 0) {
        close(fd);
        return -1;
    }
    return fd;
}

#endif
