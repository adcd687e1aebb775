/* owner_calls - an entrypoint gives the files in a directory to the application's user, and then becomes that user. It does not see
 * dust's own files, so they follow at once: a database's data directory when the database changes, and a first database that is not
 * shown when its directory gets another owner. */
#undef _FORTIFY_SOURCE
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/identity/database_name.h"
#include "tools/files/interpose.h"
#include "tools/files/names.h"
#include "tools/files/program.h"
#include "vfs/util/ownership.h"
#include "vfs/util/placeholder.h"

static void give_hidden_database(const struct stat *folder)
{
    char name[DATA_PATH_SIZE];
    struct stat st;

    if (!names_is_member(program.member) ||
        (names_is_database(program.member) && !is_directory_member(program.member))) {
        return;
    }
    if (lstat(placeholder_name(program.member, name), &st) == 0 && S_ISREG(st.st_mode) && st.st_nlink == 1 &&
        lchown(name, folder->st_uid, folder->st_gid) == 0) {
        ownership_follow(program.member);
    }
}

static int follow(int result, int dirfd, const char *path, bool is_owner, void *caller)
{
    bool is_known = result == 0 && program_knows_name(path);
    char file[PATH_SIZE];
    int saved = errno;
    struct stat st;

    if (result != 0 || !(is_known || is_owner) || !program_enter(caller)) {
        return result;
    }
    if (is_known && program_resolve(dirfd, path, true, file) && names_is_member(file)) {
        ownership_follow(file);
    } else if (is_owner && fstatat(dirfd, path, &st, 0) == 0 && program_is_members_folder(&st)) {
        give_hidden_database(&st);
    }
    return program_leave(result, saved);
}

/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments are lists */
#define CHANGE(name, parameters, arguments, dirfd, is_owner)                                                           \
    INTERPOSE(int, name, parameters)                                                                                   \
    {                                                                                                                  \
        return follow(next_##name() arguments, dirfd, path, is_owner, CALLER);                                         \
    }
/* NOLINTEND(bugprone-macro-parentheses) */

/* clang-format off */
CHANGE(chown, (const char *path, uid_t a, gid_t b), (path, a, b), AT_FDCWD, true)
CHANGE(lchown, (const char *path, uid_t a, gid_t b), (path, a, b), AT_FDCWD, true)
CHANGE(fchownat, (int dirfd, const char *path, uid_t a, gid_t b, int c), (dirfd, path, a, b, c), dirfd, true)
CHANGE(chmod, (const char *path, mode_t a), (path, a), AT_FDCWD, false)
CHANGE(fchmodat, (int dirfd, const char *path, mode_t a, int b), (dirfd, path, a, b), dirfd, false)
/* clang-format on */
