/* name_calls - a program's calls that remove or change the name of a database's file. They are only in libdust-run, because the
 * view sees the system calls themselves. */
#undef _FORTIFY_SOURCE
#undef _FILE_OFFSET_BITS
#include <fcntl.h>
#include <unistd.h>

#include "raft/identity/database_name.h"
#include "tools/dust/run/database_file/helper.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/database_file/pending.h"
#include "tools/dust/run/preload/flush_calls.h"
#include "tools/dust/run/preload/interpose.h"
#include "tools/dust/run/preload/program.h"

/* Ends the look at a call. Returns whether it has been carried out, or has failed. */
static bool conclude(int error, int saved, int *result)
{
    *result = program_leave(error > 0 ? -1 : 0, error > 0 ? error : saved);
    return error != FILES_PASS;
}

/* It may become a database at any moment. */
static bool is_being_written(const char *path)
{
    return program_has_pending() && pending_has_note(program.member, path);
}

/* Carries out an unlink if it concerns a database or one of dust's files. Returns false if the C library is to make the
 * call, and otherwise sets *result. */
static bool remove_file(int dirfd, const char *path, void *caller, int *result)
{
    int saved = errno, error = FILES_PASS;
    bool is_known = program_knows_name(path);
    char file[PATH_SIZE];

    if (path == NULL || !program_enter(caller)) {
        return false;
    }
    if (!(is_known || program_may_be_dusts(dirfd, path)) || !program_resolve(dirfd, path, false, file)) {
        error = FILES_PASS;
    } else if (path_is_in_state(file)) {
        /* dust's own files stay, and a program that clears a directory is not told so. */
        error = 0;
    } else if (names_is_journal(file)) {
        error = names_is_hidden(NULL, file) ? ENOENT : FILES_PASS;
    } else if (names_is_member(file) || is_directory_member(file) || is_being_written(file)) {
        error = helper_ask(HELPER_UNLINK, file, NULL, 0).error;
    }
    return conclude(error, saved, result);
}

/* Carries out an rmdir, which may have to succeed although hidden files are left. It returns as remove_file does. When
 * the call is passed on, the directory may have lost the files that were in the way. */
static bool remove_directory(int dirfd, const char *path, void *caller, int *result)
{
    int saved = errno, error = FILES_PASS;
    char dir[PATH_SIZE];

    if (path == NULL || !program_enter(caller)) {
        return false;
    }
    if (program_may_be_dusts(dirfd, path) && program_resolve(dirfd, path, false, dir) && path_is_in_state(dir)) {
        error = 0;
    } else {
        /* Try the ordinary way first. The helper is needed only if nothing but hidden files is left. */
        error = unlinkat(dirfd, path, AT_REMOVEDIR) == 0 ? 0 : errno;
        if (error == ENOTEMPTY && program_resolve(dirfd, path, false, dir) &&
            names_looks_empty(program.patterns, dir)) {
            error = helper_ask(HELPER_RMDIR, dir, NULL, 0).error;
        }
    }
    return conclude(error, saved, result);
}

INTERPOSE(int, unlink, (const char *path))
{
    int result;

    return remove_file(AT_FDCWD, path, CALLER, &result) ? result : next_unlink()(path);
}

INTERPOSE(int, rmdir, (const char *path))
{
    int result;

    return remove_directory(AT_FDCWD, path, CALLER, &result) ? result : next_rmdir()(path);
}

INTERPOSE(int, unlinkat, (int dirfd, const char *path, int flags))
{
    int result;

    return ((flags & AT_REMOVEDIR) != 0 ? remove_directory : remove_file)(dirfd, path, CALLER, &result)
               ? result
               : next_unlinkat()(dirfd, path, flags);
}

INTERPOSE(int, remove, (const char *path))
{
    int result;

    if (remove_file(AT_FDCWD, path, CALLER, &result)) {
        return result;
    }
    result = next_remove()(path);
    if (result != 0 && errno == ENOTEMPTY && !remove_directory(AT_FDCWD, path, CALLER, &result)) {
        result = next_remove()(path);
    }
    return result;
}

struct two_names {
    int from_dirfd;
    const char *from;
    int to_dirfd;
    const char *to;
};

static bool may_matter(struct two_names n)
{
    struct stat st;

    return (fstatat(n.from_dirfd, n.from, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISDIR(st.st_mode)) ||
           program_may_be_dusts(n.from_dirfd, n.from) || program_may_be_dusts(n.to_dirfd, n.to);
}

/* Has the helper carry out a rename or a link that concerns a database. It returns as remove_file does. */
static bool give_name(enum helper_operation operation, struct two_names n, unsigned flags, void *caller, int *result)
{
    int saved = errno, error = FILES_PASS;
    /* A link with AT_SYMLINK_FOLLOW may reach a database under any name. */
    bool is_known = program_knows_name(n.from) || program_knows_name(n.to) || (operation == HELPER_LINK && flags != 0);
    char from[PATH_SIZE], to[PATH_SIZE];

    if (n.from == NULL || n.to == NULL || !program_enter(caller)) {
        return false;
    }
    if ((is_known || may_matter(n)) &&
        program_resolve(n.from_dirfd, n.from, operation == HELPER_LINK && flags != 0, from) &&
        program_resolve(n.to_dirfd, n.to, false, to) &&
        (names_rename_matters(program.patterns, from, to) || is_being_written(from) || is_being_written(to))) {
        error = helper_ask(operation, from, to, flags).error;
    }
    return conclude(error, saved, result);
}

/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments are lists */
#define NAME(name, operation, parameters, arguments, from_dirfd, to_dirfd, flags)                                      \
    INTERPOSE(int, name, parameters)                                                                                   \
    {                                                                                                                  \
        int result;                                                                                                    \
                                                                                                                       \
        return give_name(operation, (struct two_names){from_dirfd, from, to_dirfd, to}, flags, CALLER, &result)        \
                   ? result                                                                                            \
                   : next_##name() arguments;                                                                          \
    }
/* NOLINTEND(bugprone-macro-parentheses) */

/* clang-format off */
NAME(rename, HELPER_RENAME, (const char *from, const char *to), (from, to), AT_FDCWD, AT_FDCWD, 0)
NAME(renameat, HELPER_RENAME, (int a, const char *from, int b, const char *to), (a, from, b, to), a, b, 0)
NAME(renameat2, HELPER_RENAME, (int a, const char *from, int b, const char *to, unsigned c), (a, from, b, to, c), a, b, c)
NAME(link, HELPER_LINK, (const char *from, const char *to), (from, to), AT_FDCWD, AT_FDCWD, 0)
NAME(linkat, HELPER_LINK, (int a, const char *from, int b, const char *to, int c), (a, from, b, to, c), a, b,
    (unsigned)c & AT_SYMLINK_FOLLOW)

static bool cut(const char *path, off_t size, void *caller, int *result)
/* clang-format on */
{
    int saved = errno;
    char file[PATH_SIZE];

    return path != NULL && program_enter(caller) &&
           conclude(program_resolve(AT_FDCWD, path, true, file) && names_is_member(file)
                        ? helper_ask(HELPER_TRUNCATE, file, NULL, size).error
                        : FILES_PASS,
               saved, result);
}

INTERPOSE(int, truncate, (const char *path, off_t size))
{
    int result;

    flush_calls_before_open(AT_FDCWD, path, O_RDWR);
    return cut(path, size, CALLER, &result) ? result : next_truncate()(path, size);
}

INTERPOSE(int, truncate64, (const char *path, off_t size))
{
    int result;

    flush_calls_before_open(AT_FDCWD, path, O_RDWR);
    return cut(path, size, CALLER, &result) ? result : next_truncate64()(path, size);
}
