#undef _FILE_OFFSET_BITS
#include "tools/dust/run/preload/directory_times.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/preload/program.h"
#include "vfs/util/numbers.h"
#include "vfs/util/timespec.h"

#define DIRECTORIES 64 /* tar has a descriptor for each level of the tree */
#define LISTING_BYTES 2048

/* By descriptor. */
static struct directory {
    atomic_flag is_in_use; /* a thread that finds it so hides nothing */
    struct stat shown;
    uint64_t digest;
} directories[DIRECTORIES];

static bool is_hidden(int fd, const char *name)
{
    char path[PATH_SIZE];

    return names_may_be_hidden(name) && program_resolve(fd, name, false, path) &&
           names_is_hidden(program.patterns, path);
}

/* FNV-1a of the name, which starts from the inode so that a replaced file counts as a change. */
static uint64_t digest_of_entry(const struct dirent *d)
{
    return fnv_hash(d->d_ino * FNV_PRIME, d->d_name, strlen(d->d_name));
}

/* Digests the entries that the program sees, in any order. It opens the directory again, to leave the program's position alone. */
static bool digest_listing(int fd, uint64_t *digest)
{
    _Alignas(struct dirent) char entries[LISTING_BYTES];
    int own = openat(fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    long n;

    if (own < 0) {
        return false;
    }
    *digest = 0;
    while ((n = syscall(SYS_getdents64, own, entries, sizeof entries)) > 0) {
        for (long at = 0; at < n;) {
            const struct dirent *d = (const struct dirent *)(void *)(entries + at);

            *digest += is_hidden(fd, d->d_name) ? 0 : digest_of_entry(d);
            at += d->d_reclen;
        }
    }
    close(own);
    return n == 0;
}

static bool has_same_identity_and_rights(const struct stat *a, const struct stat *b)
{
    return a->st_dev == b->st_dev && a->st_ino == b->st_ino && a->st_mode == b->st_mode && a->st_uid == b->st_uid &&
           a->st_gid == b->st_gid;
}

/* dust changes only a directory below the member's, and with a state directory in it, which counts as a link on most file systems. */
static bool may_have_own_files(int fd, const struct stat *st)
{
    char dir[PATH_SIZE], top[PATH_SIZE];

    if (program.member == NULL || st->st_nlink == 2 || !program_path_of(fd, dir)) {
        return false;
    }
    names_directory_of(program.member, top);
    return strncmp(dir, top, strlen(top)) == 0;
}

static void hide_own_changes(struct directory *known, int fd, struct stat *st)
{
    bool is_known = has_same_identity_and_rights(&known->shown, st);
    uint64_t digest;

    if (is_known && is_same_time(known->shown.st_ctim, st->st_ctim) && known->shown.st_size == st->st_size) {
        return;
    }
    if (!digest_listing(fd, &digest)) {
        return;
    }

    /* A change of entries sets both times. If they differ, the program has set one itself. */
    if (is_known && digest == known->digest && is_same_time(st->st_mtim, st->st_ctim)) {
        st->st_mtim = known->shown.st_mtim;
        st->st_ctim = known->shown.st_ctim;
        st->st_size = known->shown.st_size;
    } else {
        known->shown = *st;
        known->digest = digest;
    }
}

void directory_times_hide_own_changes(int fd, struct stat *st)
{
    struct directory *known = &directories[(unsigned)fd % DIRECTORIES];

    if (may_have_own_files(fd, st) && !atomic_flag_test_and_set(&known->is_in_use)) {
        hide_own_changes(known, fd, st);
        atomic_flag_clear(&known->is_in_use);
    }
}
