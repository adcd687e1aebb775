#include "tools/dust/run/view/writers.h"

#include <errno.h>
#include <string.h>

#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/database_file/pending.h"
#include "tools/dust/run/view/descriptors.h"

static bool is_staging_file(const char *path)
{
    return strstr(path, DATA_SUFFIX "/" DATA_WRITES "/") != NULL && path_is_in_state(path);
}

/* Any other open may be one of many, each for a piece. */
static bool writes_whole_file(int flags)
{
    return (flags & (O_TRUNC | O_EXCL)) != 0 || (flags & (O_CREAT | O_NOFOLLOW | O_APPEND)) == O_CREAT;
}

/* The library adds this flag. A Go program may have loaded it, and yet not call it. */
static bool is_from_library(const struct caller *c, int flags)
{
    return (flags & O_NOCTTY) != 0 && caller_has_retry_library(c);
}

int64_t writer_give(const struct view_table *list, const struct caller *c, int own, int flags)
{
    bool closes_on_exec = (flags & O_CLOEXEC) != 0;
    char path[PATH_MAX];
    int64_t number = -1;

    if (writes_whole_file(flags) && descriptor_path(own, path) && is_staging_file(path) && !is_from_library(c, flags)) {
        number = descriptors_reserve(list->settings.filter, c, RANGE_DATABASE);
    }
    return caller_give(c, own, number >= 0 ? (int)number : -1, closes_on_exec);
}

/* See staging_remove. */
static bool is_discarded(const struct caller *c, int fd)
{
    struct stat st;

    return caller_stat(c, fd, &st) && st.st_nlink == 0 && (st.st_mode & ALLPERMS) == 0;
}

/* Answers the close of a staging file only after its watcher has put it back, so that the close can report a
 * refusal. */
int64_t writer_close(const struct caller *c, int fd)
{
    char staged[PATH_MAX];
    int error;

    if (!caller_path_of(c, fd, staged) || !is_staging_file(staged) || !caller_may_write_through(c, fd)) {
        return ANSWER_PASS;
    }
    error = pending_tell(staged, (struct pending_message){.event = PENDING_FLUSH});
    if (error == PENDING_UNWATCHED) {
        error = is_discarded(c, fd) ? EIO : 0;
    }
    if (error == 0) {
        return ANSWER_PASS;
    }

    /* The kernel does not make this close, but a failed close has to free the number all the same. */
    descriptors_vacate(c, fd);
    return -error;
}
