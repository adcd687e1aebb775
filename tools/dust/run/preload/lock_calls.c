#include "tools/dust/run/preload/lock_calls.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "tools/dust/run/database_file/helper.h"
#include "tools/dust/run/database_file/sqlite_opens.h"
#include "tools/dust/run/preload/opened.h"
#include "tools/dust/run/preload/program.h"
#include "vfs/store/head_facts.h"

#define PENDING_BYTE 0x40000000 /* SQLite locks it first: https://www.sqlite.org/lockingv3.html */

static atomic_bool has_real_file, has_complained;

int lock_prepare_real_file(const char *file)
{
    struct head_facts facts;

    has_real_file = true;
    if (!head_facts_read(AT_FDCWD, file, &facts) || facts.is_in_file) {
        return 0;
    }
    return helper_ask(HELPER_CHECKPOINT, file, NULL, 0).error;
}

/* Refuses SQLite's read lock on a snapshot, and brings the member's own file up to date for one on that. Returns 0 or
 * an errno value. */
static int before_read_lock(int fd)
{
    const char *copied = opened_path_to_read(fd);
    char file[PATH_SIZE];

    if (copied != NULL) {
        if (!atomic_exchange(&has_complained, true)) {
            dprintf(STDERR_FILENO, "dust: " TAKEN_FOR_COPIER "\n", copied);
        }
        return EPERM;
    }
    if (!has_real_file || (fcntl(fd, F_GETFL) & O_ACCMODE) != O_RDONLY || !program_path_of(fd, file)) {
        return 0;
    }
    return lock_prepare_real_file(file) == 0 ? 0 : EAGAIN;
}

bool lock_is_allowed(int fd, int command, long argument)
{
    const struct flock *lock = (const struct flock *)argument; /* NOLINT(performance-no-int-to-ptr) */
    int saved = errno, error;

    if (command != F_SETLK || lock == NULL || !(has_real_file || opened_has(fd))) {
        return true;
    }
    if (lock->l_type != F_RDLCK || lock->l_start != PENDING_BYTE || !program_enter(NULL)) {
        return true;
    }
    error = before_read_lock(fd);
    return program_leave(error, error != 0 ? error : saved) == 0;
}
