#include "ext/member/restoring.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/member/name_lock.h"
#include "ext/util/folder.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/bug.h"
#include "vfs/util/clock.h"
#include "vfs/util/path.h"

#define NAME_SIZE (PATH_SIZE + 32)
#define WAIT_MS 15000u
#define POLL_MS 20

/* Only the thread that restores changes it. `path` is complete before `is_active` is set. */
static struct {
    char path[PATH_SIZE];
    int directory;
    atomic_bool is_active;
} own;

static bool is_own(const char *path)
{
    return atomic_load(&own.is_active) && strcmp(own.path, path) == 0;
}

static char *with_suffix(const char *path, const char *suffix, char out[NAME_SIZE])
{
    snprintf(out, NAME_SIZE, "%s%s", path, suffix);
    return out;
}

static bool exists(const char *path, const char *suffix)
{
    char name[NAME_SIZE];

    return access(with_suffix(path, suffix, name), F_OK) == 0;
}

/* ---- the lock ---- */

/* Returns DUST_BUSY, with a message that says what the holder of the lock is doing. */
static int under_way(const char *path, struct err *e)
{
    if (exists(path, DATA_SUFFIX "/bootstrap") && !exists(path, DATA_SUFFIX "/" DATA_MEMBER)) {
        return err_set(e, DUST_BUSY, "this member is waiting to form a cluster. `dust doctor` says what it waits for");
    }
    return err_set(e, DUST_BUSY, "another process is restoring %s. Try again when it has finished", path);
}

static int take_lock(const char *path, struct err *e)
{
    int directory;

    if (!name_lock_try(path, NAME_RESTORED, &directory)) {
        return under_way(path, e);
    }
    snprintf(own.path, sizeof own.path, "%s", path);
    own.directory = directory;
    atomic_store(&own.is_active, true);
    return DUST_OK;
}

/* ---- the process that restores ---- */

int restoring_begin(const char *path, bool must_complete, struct err *e)
{
    char name[NAME_SIZE];
    int rv = is_own(path) ? DUST_OK : take_lock(path, e), fd;

    if (rv != DUST_OK || !must_complete || exists(path, "-restoring")) {
        return rv;
    }
    assert(atomic_load(&own.is_active));
    fd = open(with_suffix(path, "-restoring", name), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0644);
    if (fd < 0) {
        return err_sys(e, errno, "cannot create %s", name);
    }
    close(fd);
    return folder_flush_parent(path, e);
}

void restoring_end(const char *path)
{
    char name[NAME_SIZE];

    if ((is_own(path) || !name_lock_is_held(path, NAME_RESTORED)) &&
        unlink(with_suffix(path, "-restoring", name)) == 0) {
        folder_flush_parent(path, NULL);
    }
    if (is_own(path)) {
        atomic_store(&own.is_active, false);
        name_lock_release(own.directory);
    }
}

/* ---- the others ---- */

/* Refuses a database that another process is restoring, or whose restore was interrupted. */
int restoring_check(const char *path, struct err *e)
{
    bool has_file = exists(path, "-restoring");
    struct stat st;

    /* A restore without the file begins only where there is no database. A driver may have created an empty one. */
    if (BUG(GUARD) || is_own(path) || (!has_file && stat(path, &st) == 0 && st.st_size != 0)) {
        return DUST_OK;
    }
    if (name_lock_is_held(path, NAME_RESTORED)) {
        return under_way(path, e);
    }

    /* Look for the file again, because the restore may have finished since the first look. */
    return !has_file || !exists(path, "-restoring")
               ? DUST_OK
               : err_set(e, DUST_REFUSED,
                     "the restore of %s has not finished. Run the command with --restore-if-empty again. Or, to begin "
                     "without the archive's data, delete %s-restoring",
                     path, path);
}

int restoring_await(const char *path, struct err *e)
{
    uint64_t begun_ms = clock_ms();
    int rv;

    while ((rv = restoring_check(path, e)) == DUST_BUSY && clock_ms() - begun_ms < WAIT_MS) {
        poll(NULL, 0, POLL_MS);
    }
    return rv;
}
