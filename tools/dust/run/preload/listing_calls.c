/* listing_calls - a program's listings of directories leave out dust's own files (names.h).
 *
 * The view traps some opens and reads of a directory (tools/dust/run/view/listing.h), so a signal can fail them with EINTR, which programs take
 * for the end. A single call is repeated. Signals wait for the functions that make many. */
#undef _FORTIFY_SOURCE
#undef _FILE_OFFSET_BITS
#include <dirent.h>
#include <fcntl.h>
#include <ftw.h>
#include <glob.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/preload/interpose.h"
#include "tools/dust/run/preload/look_calls.h"
#include "tools/dust/run/preload/marked_opens.h"
#include "tools/dust/run/preload/program.h"
#include "vfs/paths/data_dir.h"

/* `dir` may be NULL. */
static bool is_hidden(int dirfd, const char *dir, const char *name, void *caller)
{
    bool is_suspect = names_may_be_hidden(name) || (look_may_be_deleted(name) && program_knows_name(name));
    char joined[PATH_SIZE], file[PATH_SIZE];
    int saved = errno;

    if (program.changes_permissions || !is_suspect || !program_enter(caller)) {
        return false;
    }
    snprintf(joined, sizeof joined, "%s%s%s", dir != NULL ? dir : "", dir != NULL ? "/" : "", name);
    return program_leave(program_resolve(dirfd, joined, false, file) && names_is_hidden(program.patterns, file), saved);
}

/* Is any part of the path hidden? */
static bool has_hidden_part(const char *path, void *caller)
{
    char dir[PATH_SIZE];
    char *slash;

    if (snprintf(dir, sizeof dir, "%s", path) >= PATH_SIZE) {
        return false;
    }
    while ((slash = strrchr(dir, '/')) != NULL) {
        *slash = '\0';
        if (is_hidden(AT_FDCWD, dir, slash + 1, caller)) {
            return true;
        }
    }
    return is_hidden(AT_FDCWD, NULL, dir, caller);
}

static void block_signals(sigset_t *before)
{
    sigset_t all;

    if (program.has_view) {
        sigfillset(&all);
        sigprocmask(SIG_BLOCK, &all, before);
    }
}

static void restore_signals(const sigset_t *before)
{
    int saved = errno;

    if (program.has_view) {
        sigprocmask(SIG_SETMASK, before, NULL);
    }
    errno = saved;
}

/* ---- entry by entry ---- */

static DIR *stream_of(int fd)
{
    DIR *stream = fdopendir(fd);
    int saved = errno;

    if (stream == NULL) {
        close(fd);
    }
    errno = saved;
    return stream;
}

INTERPOSE(DIR *, opendir, (const char *path))
{
    DIR *stream;
    int fd;

    if (marked_open(AT_FDCWD, path, O_RDONLY | O_DIRECTORY | O_NONBLOCK | O_CLOEXEC, &fd)) {
        return fd >= 0 ? stream_of(fd) : NULL;
    }
    do {
        stream = next_opendir()(path);
    } while (stream == NULL && errno == EINTR);
    return stream;
}

static struct dirent *read_entry(struct dirent *(*next)(DIR *), DIR *stream, void *caller)
{
    int saved = errno;
    struct dirent *d;

    do {
        errno = 0;
        d = next(stream);
    } while (d != NULL ? is_hidden(dirfd(stream), NULL, d->d_name, caller) : errno == EINTR);
    if (errno == 0) {
        errno = saved;
    }
    return d;
}

static int copy_entry(
    int (*next)(DIR *, void *, struct dirent **), DIR *stream, void *room, struct dirent **d, void *caller)
{
    int error;

    do {
        error = next(stream, room, d);
    } while (error == EINTR || (error == 0 && *d != NULL && is_hidden(dirfd(stream), NULL, (*d)->d_name, caller)));
    return error;
}

/* Lists a directory without dust's own files, and reads on if all entries were hidden, because 0 would mean the end. It
 * makes the system call itself, because not every C library has this function. */
INTERPOSE(ssize_t, getdents64, (int fd, char *entries, size_t size))
{
    ssize_t n, kept = 0;

    do {
        n = syscall(SYS_getdents64, fd, entries, size);
        for (ssize_t at = 0, len; at < n; at += len) {
            const struct dirent *d = (const struct dirent *)(void *)(entries + at);

            len = d->d_reclen;
            if (!is_hidden(fd, NULL, d->d_name, CALLER)) {
                memmove(entries + kept, d, (size_t)len);
                kept += len;
            }
        }
    } while ((n > 0 && kept == 0) || (n < 0 && errno == EINTR));
    return n < 0 ? n : kept;
}

/* ---- all at once ---- */

typedef int (*scandir_fn)(const char *dir, struct dirent ***list, void *filter, void *order);
typedef int (*glob_fn)(const char *pattern, int flags, void *on_error, glob_t *found);

static int keep_entries(int n, int dirfd, const char *dir, struct dirent ***list, void *caller)
{
    int kept = 0;

    for (int i = 0; i < n; i++) {
        if (is_hidden(dirfd, dir, (*list)[i]->d_name, caller)) {
            free((*list)[i]);
        } else {
            (*list)[kept++] = (*list)[i];
        }
    }
    return n < 0 ? n : kept;
}

static int scan(scandir_fn next, const char *dir, struct dirent ***list, void *filter, void *order)
{
    sigset_t before;
    int n;

    block_signals(&before);
    n = next(dir, list, filter, order);
    restore_signals(&before);
    return n;
}

/* In musl, a path is not the start of its allocation. */
static void free_path(char *path)
{
    glob_t one = {.gl_pathc = 1, .gl_pathv = (char **)calloc(2, sizeof(char *))};

    if (one.gl_pathv != NULL) {
        one.gl_pathv[0] = path;
        globfree(&one);
    }
}

/* Adds the pattern itself to the result, as GLOB_NOCHECK asks for. The C library has to allocate that path (see
 * free_path), which it does for a longer pattern that matches nothing. */
static int add_pattern(glob_fn next, const char *pattern, int flags, glob_t *found)
{
    char longer[PATH_SIZE];
    int result;

    if (snprintf(longer, sizeof longer, "%s\001", pattern) >= PATH_SIZE) {
        return GLOB_NOSPACE;
    }
    result = next(longer, (flags & GLOB_DOOFFS) | GLOB_NOCHECK | GLOB_APPEND, NULL, found);
    if (result == 0) {
        char *added = found->gl_pathv[found->gl_offs + found->gl_pathc - 1];

        added[strlen(added) - 1] = '\0';
    }
    return result;
}

/* Calls glob(), and removes dust's own files from what it has found. A program that names a data directory gets to see
 * into it. */
static int match(glob_fn next, const char *pattern, int flags, void *on_error, glob_t *found, void *caller)
{
    size_t n_earlier = (flags & GLOB_APPEND) != 0 ? found->gl_pathc : 0, kept = n_earlier;
    sigset_t before;
    char **paths;
    int result;

    block_signals(&before);
    result = next(pattern, flags, on_error, found);
    restore_signals(&before);
    if (result != 0 || (flags & GLOB_ALTDIRFUNC) != 0 || strstr(pattern, DATA_SUFFIX "/") != NULL) {
        return result;
    }
    paths = found->gl_pathv + found->gl_offs;
    for (size_t i = n_earlier; i < found->gl_pathc; i++) {
        bool is_pattern = (flags & (GLOB_NOCHECK | GLOB_NOMAGIC)) != 0 && strcmp(paths[i], pattern) == 0;

        if (!is_pattern && has_hidden_part(paths[i], caller)) {
            free_path(paths[i]);
        } else {
            paths[kept++] = paths[i];
        }
    }
    paths[kept] = NULL;
    found->gl_pathc = kept;

    /* If every match was hidden, the result has to be that of no match. */
    if (kept != n_earlier) {
        return 0;
    }
    return (flags & GLOB_NOCHECK) != 0 ? add_pattern(next, pattern, flags, found) : GLOB_NOMATCH;
}

/* ---- a whole tree ---- */

typedef int (*visit_fn)(const char *path, const struct stat *st, int kind, struct FTW *place);
typedef int (*nftw_fn)(const char *dir, visit_fn visit, int n_fds, int flags);

static _Thread_local struct walk {
    visit_fn visit;
    void *caller;
    const char *start; /* the working directory, which FTW_CHDIR leaves */
    sigset_t *signals;
} walk __attribute__((tls_model("initial-exec")));

/* Passes an entry of nftw() on to the program's visitor, unless it is hidden. */
static int visit_if_shown(const char *path, const struct stat *st, int kind, struct FTW *place)
{
    const struct walk own = walk;
    char whole[PATH_SIZE];
    bool fits = snprintf(whole, sizeof whole, "%s/%s", path[0] != '/' ? own.start : "", path) < PATH_SIZE;
    struct stat shown = *st;
    int result;

    if (fits && has_hidden_part(whole, own.caller)) {
        return 0;
    }
    if (fits && kind == FTW_F) {
        (void)look_at_stat(0, AT_FDCWD, whole, &shown, own.caller);
    }

    /* The program's code runs with its own signal mask. It may begin another walk, so the state is restored
     * afterwards. */
    restore_signals(own.signals);
    result = own.visit(path, &shown, kind, place);
    block_signals(own.signals);
    walk = own;
    return result;
}

/* Before glibc 2.36, dlsym() may find a version that ignores FTW_ACTIONRETVAL. musl has no dlvsym(). */
static nftw_fn newest_nftw(nftw_fn found)
{
    void *(*find)(void *, const char *, const char *) =
        (void *(*)(void *, const char *, const char *))dlsym(RTLD_DEFAULT, "dlvsym");
    nftw_fn newest = find != NULL ? (nftw_fn)find(RTLD_NEXT, "nftw", "GLIBC_2.3.3") : NULL;

    dlerror();
    return newest != NULL ? newest : found;
}

/* Calls nftw() with a visitor that leaves out hidden files, unless the walk starts inside one. */
static int walk_tree(nftw_fn next, const char *dir, visit_fn visit, int n_fds, int flags, void *caller)
{
    char start[PATH_SIZE];
    sigset_t before;
    int result;

    if (getcwd(start, sizeof start) == NULL || has_hidden_part(dir, caller)) {
        return next(dir, visit, n_fds, flags);
    }
    walk = (struct walk){.visit = visit, .caller = caller, .start = start, .signals = &before};
    block_signals(&before);
    result = next(dir, visit_if_shown, n_fds, flags);
    restore_signals(&before);
    return result;
}

/* With 64 bits, the two forms of each structure are the same. The visitor of ftw() only lacks the last argument. */
#define LISTINGS(suffix)                                                                                               \
    INTERPOSE(struct dirent *, readdir##suffix, (DIR * stream))                                                        \
    {                                                                                                                  \
        return read_entry(next_readdir##suffix(), stream, CALLER);                                                     \
    }                                                                                                                  \
    INTERPOSE(int, readdir##suffix##_r, (DIR * stream, void *room, struct dirent **d))                                 \
    {                                                                                                                  \
        return copy_entry(next_readdir##suffix##_r(), stream, room, d, CALLER);                                        \
    }                                                                                                                  \
    INTERPOSE(int, scandir##suffix, (const char *dir, struct dirent ***list, void *filter, void *order))               \
    {                                                                                                                  \
        return keep_entries(scan(next_scandir##suffix(), dir, list, filter, order), AT_FDCWD, dir, list, CALLER);      \
    }                                                                                                                  \
    INTERPOSE(int, scandirat##suffix, (int fd, const char *dir, struct dirent ***list, void *filter, void *order))     \
    {                                                                                                                  \
        sigset_t before;                                                                                               \
        int n;                                                                                                         \
                                                                                                                       \
        block_signals(&before);                                                                                        \
        n = next_scandirat##suffix()(fd, dir, list, filter, order);                                                    \
        restore_signals(&before);                                                                                      \
        return keep_entries(n, fd, dir, list, CALLER);                                                                 \
    }                                                                                                                  \
    INTERPOSE(int, glob##suffix, (const char *pattern, int flags, void *on_error, glob_t *found))                      \
    {                                                                                                                  \
        return match(next_glob##suffix(), pattern, flags, on_error, found, CALLER);                                    \
    }                                                                                                                  \
    INTERPOSE(int, nftw##suffix, (const char *dir, visit_fn visit, int n_fds, int flags))                              \
    {                                                                                                                  \
        return walk_tree(newest_nftw(next_nftw##suffix()), dir, visit, n_fds, flags, CALLER);                          \
    }                                                                                                                  \
    INTERPOSE(int, ftw##suffix, (const char *dir, visit_fn visit, int n_fds, int unused))                              \
    {                                                                                                                  \
        return walk_tree(next_ftw##suffix(), dir, visit, n_fds, unused, CALLER);                                       \
    }

/* clang-format off */
LISTINGS()
LISTINGS(64)
/* clang-format on */
