/* look_calls - what a program learns of a database's file without reading it: whether it exists, its size and its time.
 * These do not ask the member, because programs make such calls on every request. */
#undef _FORTIFY_SOURCE
#undef _FILE_OFFSET_BITS
#include "tools/dust/run/preload/look_calls.h"

#include <fcntl.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "tools/dust/run/database_file/late_arrivals.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/preload/directory_times.h"
#include "tools/dust/run/preload/interpose.h"
#include "tools/dust/run/preload/opened.h"
#include "tools/dust/run/preload/program.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/patterns.h"
#include "vfs/store/head_facts.h"

/* ---- one file ---- */

bool look_may_be_deleted(const char *path)
{
    return program.member == NULL || strcmp(patterns_file_name(path), patterns_file_name(program.member)) == 0;
}

static bool is_deleted(int dirfd, const char *path)
{
    char file[PATH_SIZE];

    return look_may_be_deleted(path) && strlen(path) <= DATABASE_PATH_MAX &&
           faccessat(dirfd, DATA_FILE(path, DATA_DELETED), F_OK, 0) == 0 && program_resolve(dirfd, path, false, file) &&
           names_is_deleted(file);
}

/* Records that the program has looked for a database in vain, for late_arrivals.h. */
static void note_if_missing(int result, int dirfd, const char *path, void *caller)
{
    char file[PATH_SIZE];

    if (result == 0 || errno != ENOENT || path == NULL || !program_knows_name(path)) {
        return;
    }
    if (path[names_without_journal(path)] != '\0' || !program_enter(caller)) {
        return;
    }
    if (late_arrivals_are_recorded(program.member) && program_resolve(dirfd, path, false, file)) {
        late_arrivals_note_missing(program.member, program.run, file);
    }
    program_leave(0, ENOENT);
}

/* A symbolic link is followed only if it has a database's name, because a look at each file would be slow. */
static void adjust(int dirfd, const char *path, struct stat *st)
{
    char file[PATH_SIZE];

    if (readlinkat(dirfd, path, file, 1) > 0 && program_resolve(dirfd, path, true, file)) {
        path = file;
    }
    head_facts_adjust(dirfd, path, st);
}

/* Corrects a result of stat() for the program: a database gets the size and time of its newest version, and what the
 * program has deleted is reported as missing. */
int look_at_stat(int result, int dirfd, const char *path, struct stat *st, void *caller)
{
    bool is_descriptor = path == NULL || path[0] == '\0', is_gone = false;
    int saved = errno;

    note_if_missing(result, dirfd, path, caller);
    if (result == 0 && is_descriptor && S_ISDIR(st->st_mode) && program_enter(NULL)) {
        directory_times_hide_own_changes(dirfd, st);
        return program_leave(0, saved);
    }
    if (result != 0 ||
        !(is_descriptor ? opened_has(dirfd)
                        : program_is_members_folder(st) || (S_ISREG(st->st_mode) && program_knows_file(dirfd, path))) ||
        !program_enter(is_descriptor ? NULL : caller)) {
        return result;
    }
    if (is_descriptor) {
        opened_describe(dirfd, st);
    } else if (S_ISDIR(st->st_mode)) {
        is_gone = program_is_folder_deleted();
    } else {
        /* A file that was just written over the database may change its size, so that is settled first. */
        if (program_has_pending()) {
            (void)program_settle(PENDING_POLL, NULL);
            (void)fstatat(dirfd, path, st, 0);
        }
        adjust(dirfd, path, st);
        opened_describe_path(st);
        is_gone = is_deleted(dirfd, path);
    }
    return program_leave(is_gone ? -1 : 0, is_gone ? ENOENT : saved);
}

/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments are lists */
/* Depending on its version, the C library lacks some of these functions, or hides them from dlsym(). */
#define STAT(name, parameters, arguments, dirfd, path, flags)                                                          \
    INTERPOSE(int, name, parameters)                                                                                   \
    {                                                                                                                  \
        int result =                                                                                                   \
            next_##name() != NULL ? next_##name() arguments : (int)syscall(SYS_newfstatat, dirfd, path, st, flags);    \
                                                                                                                       \
        return look_at_stat(result, dirfd, path, st, CALLER);                                                          \
    }
#define STATS(suffix)                                                                                                  \
    STAT(stat##suffix, (const char *path, struct stat *st), (path, st), AT_FDCWD, path, 0)                             \
    STAT(lstat##suffix, (const char *path, struct stat *st), (path, st), AT_FDCWD, path, AT_SYMLINK_NOFOLLOW)          \
    STAT(fstat##suffix, (int fd, struct stat *st), (fd, st), fd, "", AT_EMPTY_PATH)                                    \
    STAT(fstatat##suffix, (int fd, const char *path, struct stat *st, int a), (fd, path, st, a), fd, path, a)          \
    STAT(__xstat##suffix, (int v, const char *path, struct stat *st), (v, path, st), AT_FDCWD, path, 0)                \
    STAT(__lxstat##suffix, (int v, const char *path, struct stat *st), (v, path, st), AT_FDCWD, path,                  \
        AT_SYMLINK_NOFOLLOW)                                                                                           \
    STAT(__fxstat##suffix, (int v, int fd, struct stat *st), (v, fd, st), fd, "", AT_EMPTY_PATH)                       \
    STAT(__fxstatat##suffix, (int v, int fd, const char *path, struct stat *st, int a), (v, fd, path, st, a), fd,      \
        path, a)
/* NOLINTEND(bugprone-macro-parentheses) */

/* clang-format off */
STATS()
STATS(64)

static struct timespec from_statx(struct statx_timestamp t)
/* clang-format on */
{
    return (struct timespec){.tv_sec = t.tv_sec, .tv_nsec = t.tv_nsec};
}

static struct statx_timestamp to_statx(struct timespec t)
{
    return (struct statx_timestamp){.tv_sec = t.tv_sec, .tv_nsec = (uint32_t)t.tv_nsec};
}

/* Corrects a result of statx() by converting it for look_at_stat, and copying back the fields that may have changed. */
int look_at_statx(int result, int dirfd, const char *path, struct statx *x, void *caller)
{
    struct stat st;

    if (result != 0) {
        note_if_missing(result, dirfd, path, caller);
        return result;
    }
    st = (struct stat){.st_dev = makedev(x->stx_dev_major, x->stx_dev_minor),
        .st_ino = x->stx_ino,
        .st_mode = x->stx_mode,
        .st_nlink = x->stx_nlink,
        .st_uid = x->stx_uid,
        .st_gid = x->stx_gid,
        .st_size = (off_t)x->stx_size,
        .st_blocks = (blkcnt_t)x->stx_blocks,
        .st_mtim = from_statx(x->stx_mtime),
        .st_ctim = from_statx(x->stx_ctime)};
    result = look_at_stat(result, dirfd, path, &st, caller);
    x->stx_ino = st.st_ino;
    x->stx_mode = (uint16_t)st.st_mode;
    x->stx_nlink = (uint32_t)st.st_nlink;
    x->stx_uid = st.st_uid;
    x->stx_gid = st.st_gid;
    x->stx_size = (uint64_t)st.st_size;
    x->stx_blocks = (uint64_t)st.st_blocks;
    x->stx_mtime = to_statx(st.st_mtim);
    x->stx_ctime = to_statx(st.st_ctim);
    return result;
}

INTERPOSE(int, statx, (int dirfd, const char *path, int flags, unsigned mask, struct statx *x))
{
    return look_at_statx(next_statx()(dirfd, path, flags, mask, x), dirfd, path, x, CALLER);
}

static int hide_if_deleted(int result, int dirfd, const char *path, void *caller)
{
    int saved = errno;
    bool is_gone;

    note_if_missing(result, dirfd, path, caller);
    if (result != 0 || !look_may_be_deleted(path) || !program_knows_name(path) || !program_enter(caller)) {
        return result;
    }
    is_gone = is_deleted(dirfd, path);
    return program_leave(is_gone ? -1 : 0, is_gone ? ENOENT : saved);
}

INTERPOSE(int, access, (const char *path, int mode))
{
    return hide_if_deleted(next_access()(path, mode), AT_FDCWD, path, CALLER);
}

INTERPOSE(int, faccessat, (int dirfd, const char *path, int mode, int flags))
{
    return hide_if_deleted(next_faccessat()(dirfd, path, mode, flags), dirfd, path, CALLER);
}

/* ---- directories ---- */

/* Lets mkdir() succeed for the member's directory, if the program has removed that and it is only hidden. */
static int create_folder_again(int result, int dirfd, const char *path, void *caller)
{
    int saved = errno;
    struct stat st;

    if (result == 0 || saved != EEXIST || !program_enter(caller)) {
        return result;
    }
    if (fstatat(dirfd, path, &st, 0) == 0 && program_is_members_folder(&st) && program_is_folder_deleted()) {
        result = unlink(DATA_FILE(program.member, DATA_FOLDER_DELETED));
    }
    return program_leave(result, saved);
}

INTERPOSE(int, mkdir, (const char *path, mode_t mode))
{
    return create_folder_again(next_mkdir()(path, mode), AT_FDCWD, path, CALLER);
}

INTERPOSE(int, mkdirat, (int dirfd, const char *path, mode_t mode))
{
    return create_folder_again(next_mkdirat()(dirfd, path, mode), dirfd, path, CALLER);
}
