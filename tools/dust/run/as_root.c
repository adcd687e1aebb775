#include "tools/dust/run/as_root.h"

#include <fcntl.h>
#include <linux/stat.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/restore/saved_owners.h"
#include "tools/dust/run/database_file/pending.h"
#include "tools/dust/run/files/settings.h"
#include "vfs/util/tree.h"

#define DEPTH_MAX 100U

static char directory[PATH_MAX];
static struct stat owner;
static struct timespec began;

int as_root_begin(struct request *r, const char *named, const char *first, const struct stat *user)
{
    if (!names_directory(named) || realpath(named, directory) == NULL || path_below(directory, first) == NULL) {
        return complain(EXIT_USAGE, "--as-root needs the directory that holds the member, and %s is not that", named);
    }
    r->data = directory;
    r->db = NULL;
    owner = *user;
    clock_gettime(CLOCK_REALTIME_COARSE, &began); /* the clock by which the kernel stamps files */
    return setenv(OWN_NOTES_VARIABLE, "1", 1) == 0 ? EXIT_OK : complain(EXIT_FAILED, "out of memory");
}

static bool is_recent(struct statx_timestamp time)
{
    return time.tv_sec != began.tv_sec ? time.tv_sec > began.tv_sec : time.tv_nsec >= began.tv_nsec;
}

/* A change of status does not show who made it: the user may have renamed a secret of root's. */
static bool is_commands(const struct statx *st)
{
    bool is_new = is_recent((st->stx_mask & STATX_BTIME) != 0 ? st->stx_btime : st->stx_mtime);

    return is_new || (S_ISREG(st->stx_mode) && (st->stx_mode & S_IROTH) != 0);
}

static enum tree_step give(void *unused, const char *path, enum tree_kind kind)
{
    enum tree_step next = kind == TREE_DIRECTORY ? TREE_ENTER : TREE_NEXT;
    char link[OWNERS_LINK_SIZE];
    struct statx times;
    struct stat st;
    int fd = lstat(path, &st) == 0 && st.st_uid == 0 ? saved_owners_open(path, link, &st) : -1;

    (void)unused;
    if (fd < 0) {
        return next;
    }
    if (st.st_uid == 0 && syscall(SYS_statx, fd, "", AT_EMPTY_PATH, STATX_ALL, &times) == 0 &&
        is_recent(times.stx_ctime)) {
        bool is_given = is_commands(&times) && chown(link, owner.st_uid, owner.st_gid) == 0;

        if (!is_given) {
            log_warning(
                "%s stays root's. If the program needs it, run `chown -hR %u` on it", path, (unsigned)owner.st_uid);
        }
    }
    close(fd);
    return next;
}

void as_root_give_files(void)
{
    if (directory[0] != '\0') {
        tree_walk(directory, DEPTH_MAX, give, NULL);
    }
}
