#include "ext/util/folder.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/util/smallfile.h"
#include "vfs/disk/hostlock.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/fd.h"
#include "vfs/paths/feed_files.h"
#include "vfs/util/off_stack.h"
#include "vfs/paths/open_sign.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/tree.h"

/* Make the folder in which a file lies know durably what is in it. */
int folder_flush_parent(const char *path, struct err *e)
{
    char dir[PATH_SIZE];
    const char *slash = strrchr(path, '/');

    if (slash == NULL) {
        return folder_flush(".", e);
    }
    if (snprintf(dir, sizeof dir, "%.*s", slash == path ? 1 : (int)(slash - path), path) >= (int)sizeof dir) {
        return path_check(path, e);
    }
    return folder_flush(dir, e);
}

static int useless(const char *path, struct err *e)
{
    if (errno == ENOTEMPTY) {
        return err_sys(e, errno, "%s-dust has files that dust did not make: save what you need, and delete %s-dust", path, path);
    }
    return err_sys(e, errno, "delete %s-dust: it is no longer needed, but dust could not remove it", path);
}

static int remove_one(const char *path, const struct stat *st, int kind, struct FTW *where)
{
    (void)st, (void)kind, (void)where;
    remove(path);
    return 0;
}

static void remove_by_prefix(const char *path, const char *prefix)
{
    for (struct dir_reader d = {.stream = opendir(path)}; dir_read(&d, true);) {
        if (strncmp(d.name, prefix, strlen(prefix)) == 0) {
            unlinkat(dirfd(d.stream), d.name, 0);
        }
    }
}

/* Only what dust makes is removed. `member` goes first: without it what a crash leaves of the rest is nobody's. `has_been`: there was a
 * member; with its file, and without its log, the folder would be taken for that of a start that was cut short, and the start be
 * finished. */
static int remove_content(const char *path, bool has_been, struct err *e)
{
    static const char *const names[] = {"member.new", "bootstrap.new", "abandoned.new", "socket", "pages", "pages.new",
        "incoming", "probe", "promise", "sums", "sums-next", "key", "key.new", "key-local", "key-local.new", "options", "options.new", "root",
        "root.new", "archives", "archives.new", "certificate", DATA_LOCAL_FILES, DATA_UNUSED, DATA_PLACEHOLDER,
        (DATA_PLACEHOLDER "-journal"), DATA_SHAPE, (DATA_SHAPE ".new"), DATA_LAST_STOP, DATA_PLAIN_FILES, DATA_REFUSALS,
        DATA_SPENT_LOG, (DATA_SPENT_LOG ".new"), DATA_VACATED, DATA_SEEN_LOGS, DATA_RIGHTS, (DATA_RIGHTS ".new"),
        DATA_OPENS, DATA_ORIGINAL_HEADER, DATA_ROLLBACK_MODE, DATA_DELETED, DATA_FOLDER_DELETED, FEED_DATABASE_FILES, FEED_STATE_FILE};
    OFF_STACK(char, name, PATH_SIZE + 300);
    struct dir_reader d;
    struct err why;
    bool has_log;

    if (unlink(data_file(name, PATH_SIZE + 300, path, DATA_MEMBER)) != 0 && errno != ENOENT && has_been) {
        return useless(path, e);
    }
    data_dir(name, PATH_SIZE + 300, path);
    if (folder_flush(name, &why) != DUST_OK && has_been && access(name, F_OK) == 0) {
        return err_set(
            e, why.code, "delete %s-dust: it is no longer needed, but dust could not remove it: %s", path, why.text);
    }
    d.stream = opendir(data_file(name, PATH_SIZE + 300, path, DATA_LOG));
    has_log = d.stream != NULL;
    while (dir_read(&d, true)) {
        if (d.name[0] != '.') {
            unlink(data_file(name, PATH_SIZE + 300, path, DATA_LOG "/%s", d.name));
        }
    }
    data_file(name, PATH_SIZE + 300, path, DATA_LOG);
    if (has_log) {
        folder_flush(name, NULL); /* another member may be made here */
    }
    rmdir(name);
    data_file(name, PATH_SIZE + 300, path, DATA_OTHERS); /* the stand-ins of a join that has failed */
    nftw(name, remove_one, 4, FTW_DEPTH | FTW_PHYS | FTW_MOUNT);
    nftw(data_file(name, PATH_SIZE + 300, path, DATA_LATE_ARRIVALS), remove_one, 4, FTW_DEPTH | FTW_PHYS | FTW_MOUNT);
    remove_by_prefix(data_dir(name, PATH_SIZE + 300, path), SYNC_FILE_PREFIX);
    remove_by_prefix(name, DATA_STARTED);
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        unlink(data_file(name, PATH_SIZE + 300, path, "%s", names[i]));
    }
    return DUST_OK;
}

/* The file `abandoned` goes last: until then it says that the rest may be removed. */
int folder_clear(const char *path, struct err *e)
{
    OFF_STACK(char, name, PATH_SIZE + 32);
    OFF_STACK(char, dir, PATH_SIZE + 8);
    int rv = remove_content(path, true, e);

    data_dir(dir, PATH_SIZE + 8, path);
    snprintf(name, PATH_SIZE + 32, "%s/" DATA_LOG, dir);
    if (rv == DUST_OK && access(name, F_OK) == 0) {
        return err_set(e, DUST_IO, "cannot remove %s, which an earlier start has left: delete %s", name, dir);
    }
    rv = rv == DUST_OK ? folder_flush(dir, e) : rv;
    snprintf(name, PATH_SIZE + 32, "%s/abandoned", dir);
    if (rv == DUST_OK && unlink(name) != 0) {
        return errno == ENOENT ? DUST_OK : err_sys(e, errno, "cannot remove %s", name);
    }
    return rv == DUST_OK ? folder_flush(dir, e) : rv;
}

/* Like rmdir. A running program creates these files without the host's lock, so they may have come back meanwhile. */
static int remove_emptied(const char *path)
{
    enum { ATTEMPTS = 5 };
    OFF_STACK(char, name, DATA_PATH_SIZE);

    for (unsigned attempt = 1; rmdir(data_dir(name, DATA_PATH_SIZE, path)) != 0; attempt++) {
        if (errno != ENOTEMPTY || attempt == ATTEMPTS) {
            return -1;
        }
        remove_by_prefix(name, DATA_STARTED);
        if (!folder_in_use(name)) {
            unlink(data_file(name, DATA_PATH_SIZE, path, DATA_HOST));
        }
        unlink(data_file(name, DATA_PATH_SIZE, path, DATA_LOCAL_FILES));
        unlink(data_file(name, DATA_PATH_SIZE, path, DATA_PLAIN_FILES));
        unlink(data_file(name, DATA_PATH_SIZE, path, DATA_REFUSALS));
    }
    return 0;
}

static int remove_all(const char *path, bool has_been, struct err *e)
{
    static const char *const last[] = {"bootstrap", "abandoned", DATA_HOST};
    char name[PATH_SIZE + 32];
    int rv = remove_content(path, has_been, e);

    if (rv != DUST_OK) {
        return rv;
    }
    for (size_t i = 0; i < sizeof last / sizeof last[0]; i++) {
        unlink(data_file(name, sizeof name, path, "%s", last[i]));
    }
    if (remove_emptied(path) != 0 && errno != ENOENT) {
        return useless(path, e);
    }
    return folder_flush_parent(path, e);
}

int folder_remove(const char *path, struct err *e)
{
    return remove_all(path, true, e);
}

int folder_check_new(const char *path, struct err *e)
{
    static const char *const suffixes[] = {"", DATA_SUFFIX, "-journal", "-wal"};
    char name[PATH_SIZE + 16];
    struct stat st;

    if (path_check(path, e) != DUST_OK) {
        return DUST_TOOBIG;
    }
    for (size_t i = 0; i < sizeof suffixes / sizeof suffixes[0]; i++) {
        snprintf(name, sizeof name, "%s%s", path, suffixes[i]);
        if (lstat(name, &st) == 0) {
            return err_set(e, DUST_EXISTS,
                i < 2 ? "%s already exists and will not be overwritten: choose another name"
                      : "%s is left over from another database, and SQLite would apply it to the new one: delete it, "
                        "or choose another name",
                name);
        }
    }
    return DUST_OK;
}

void folder_undo(const char *path, struct err *e)
{
    if (remove_all(path, false, NULL) != DUST_OK) {
        err_add(
            e, "; the partly created state directory could not be removed: delete %s-dust before you try again", path);
    }
}

bool folder_in_use(const char *dir)
{
    struct hostlock lock;
    bool yes;

    /* not made: it may be about to be removed */
    lock.fd = fd_high(open(DATA_IN(dir, DATA_HOST), O_RDWR | O_CLOEXEC | O_NOFOLLOW));
    yes = lock.fd >= 0 && hostlock_holder(&lock) != 0;
    hostlock_close(&lock);
    return yes;
}

int folder_refuse(const char *path, struct err *e)
{
    const char *dir = DATA_DIR(path);

    return access(DATA_FILE(path, DATA_MEMBER), F_OK) != 0 && errno == ENOENT
               ? err_set(e, DUST_EXISTS,
                     "%s already exists but has no `member` file (a start, join or leave was interrupted, or files "
                     "were removed): delete %s unless you need it, and try again",
                     dir, dir)
               : err_set(e, DUST_EXISTS, "%s already exists: this database is or was a member of a cluster", dir);
}

int folder_make(const char *path, struct err *e)
{
    char dir[PATH_SIZE];
    int rv;

    if (snprintf(dir, sizeof dir, "%s" DATA_SUFFIX, path) >= (int)sizeof dir) {
        return err_set(e, DUST_MISUSE, "the path is too long");
    }
    if (mkdir(dir, 0700) != 0) {
        rv = errno;
        return rv != EEXIST ? err_sys(e, rv, "cannot create %s", dir)
               : folder_in_use(dir)
                   ? err_set(e, DUST_EXISTS,
                         "%s already exists: another process is using it, or is starting or joining a cluster with it",
                         dir)
                   : folder_refuse(path, e);
    }
    ownership_inherit(dir);
    rv = folder_flush_parent(path, e);
    if (rv != DUST_OK) {
        rmdir(dir);
    }
    return rv;
}
