/* owner_calls - an entrypoint gives the files in a directory to the application's user, and then becomes that user. It does not see
 * dust's own files, so they follow at once: a database's data directory when the database changes, and the databases in a directory
 * when that gets another owner (handover.h). */
#undef _FORTIFY_SOURCE
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/run/database_file/handover.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/preload/interpose.h"
#include "tools/dust/run/preload/program.h"
#include "vfs/paths/ownership.h"

/* It may be the member's, or one below that. An empty path stands for the descriptor. */
static void follow_directory(int dirfd, const char *path, int flags)
{
    char dir[PATH_SIZE];
    struct stat st;

    if (program.member == NULL || fstatat(dirfd, path, &st, flags) != 0 || !S_ISDIR(st.st_mode)) {
        return;
    }
    if (program_is_members_folder(&st)) {
        handover_directory(program.patterns, program.member, names_directory_of(program.member, dir));
    } else if (program_resolve(dirfd, path[0] != '\0' ? path : ".", true, dir)) {
        handover_directory(program.patterns, program.member, dir);
    }
}

/* After a successful change of owner or mode, passes that on to dust's own files. Returns `result`. */
static int follow(int result, int dirfd, const char *path, int flags, bool is_owner, void *caller)
{
    bool is_known = result == 0 && program_knows_file(dirfd, path);
    char file[PATH_SIZE];
    int saved = errno;

    if (result != 0 || !(is_known || is_owner) || !program_enter(caller)) {
        return result;
    }
    if (is_known && program_resolve(dirfd, path, true, file) && names_is_member(file)) {
        ownership_follow(file);
    } else if (is_owner) {
        follow_directory(dirfd, path, flags);
    }
    return program_leave(result, saved);
}

INTERPOSE(int, fchown, (int fd, uid_t user, gid_t group))
{
    return follow(next_fchown()(fd, user, group), fd, "", AT_EMPTY_PATH, true, CALLER);
}

/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments are lists */
#define CHANGE(name, parameters, arguments, dirfd, flags, is_owner)                                                    \
    INTERPOSE(int, name, parameters)                                                                                   \
    {                                                                                                                  \
        return follow(next_##name() arguments, dirfd, path, flags, is_owner, CALLER);                                  \
    }
/* NOLINTEND(bugprone-macro-parentheses) */

/* clang-format off */
CHANGE(chown, (const char *path, uid_t a, gid_t b), (path, a, b), AT_FDCWD, 0, true)
CHANGE(lchown, (const char *path, uid_t a, gid_t b), (path, a, b), AT_FDCWD, AT_SYMLINK_NOFOLLOW, true)
CHANGE(fchownat, (int dirfd, const char *path, uid_t a, gid_t b, int c), (dirfd, path, a, b, c), dirfd, c, true)
CHANGE(chmod, (const char *path, mode_t a), (path, a), AT_FDCWD, 0, false)
CHANGE(fchmodat, (int dirfd, const char *path, mode_t a, int b), (dirfd, path, a, b), dirfd, b, false)
/* clang-format on */
