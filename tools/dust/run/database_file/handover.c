#include "tools/dust/run/database_file/handover.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/identity/database_name.h"
#include "tools/dust/run/database_file/names.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/patterns.h"
#include "vfs/paths/placeholder.h"
#include "vfs/util/tree.h"

struct handover {
    const char *patterns, *member;
    struct stat top;
    mode_t first_mode;    /* of the hidden first database if that was root's until now, and otherwise 0 */
    char path[PATH_SIZE]; /* of the entry that is being visited */
};

/* `fd` has O_PATH. False ends the visit. */
typedef bool (*entry_fn)(struct handover *h, int fd, const struct stat *st, unsigned depth);

static struct {
    _Atomic bool is_roots;
    const char *patterns;
    char member[PATH_SIZE], dir[PATH_SIZE];
} watched;

static bool give(const struct handover *h, int fd)
{
    return fchownat(fd, "", h->top.st_uid, h->top.st_gid, AT_EMPTY_PATH) == 0;
}

/* Gives the member's first database to the directory's owner, if that database is hidden. The program cannot name it,
 * so it follows any change of owner. */
static void give_hidden_database(struct handover *h)
{
    char name[DATA_PATH_SIZE];
    struct stat st;
    int fd;

    if (!names_is_member(h->member) || (names_is_database(h->member) && !is_directory_member(h->member))) {
        return;
    }
    fd = open(placeholder_name(h->member, name), O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return;
    }
    if (fstat(fd, &st) == 0 && S_ISREG(st.st_mode) && st.st_nlink == 1 && give(h, fd)) {
        h->first_mode = st.st_uid == 0 ? st.st_mode : 0;
        ownership_follow(h->member);
    }
    close(fd);
}

/* Opens one entry without following a link, and calls `visit` with h->path set to it. Returns whether to go on. */
static bool visit_entry(struct handover *h, int dir, const char *name, entry_fn visit, unsigned depth)
{
    int fd = openat(dir, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    size_t n = strlen(h->path);
    bool goes_on = true;
    struct stat st;

    if (fd < 0) {
        return true;
    }
    snprintf(h->path + n, sizeof h->path - n, "/%s", name);
    if (fstat(fd, &st) == 0) {
        goes_on = visit(h, fd, &st, depth);
    }
    h->path[n] = '\0';
    close(fd);
    return goes_on;
}

/* Calls `visit` for each entry of a directory. Returns their number, or -1 if not all were visited. */
static long visit_entries(struct handover *h, int dir, entry_fn visit, unsigned depth)
{
    struct dir_reader d = {.stream = tree_open_at(dir, ".", 0)};
    long n = d.stream != NULL ? 0 : -1;

    while (dir_read(&d, n >= 0)) {
        n = visit_entry(h, dir, d.name, visit, depth) ? n + 1 : -1;
    }
    return n;
}

/* Returns whether the entry is a database that may be given to the new owner, by the rules in handover.h. */
static bool database_follows(const struct handover *h, const struct stat *st)
{
    bool is_private = (st->st_mode & S_IROTH) == 0 && st->st_mode != h->first_mode;

    if (!S_ISREG(st->st_mode) || st->st_uid != 0 || st->st_nlink != 1 || is_private) {
        return false;
    }
    if (strcmp(h->path, h->member) == 0) {
        return names_is_member(h->path);
    }
    return names_keeps_database(h->patterns, h->path) && access(DATA_FILE(h->path, DATA_LABEL), F_OK) == 0;
}

static bool may_enter(const struct handover *h, const struct stat *st, unsigned depth)
{
    bool is_private = (st->st_mode & S_IXOTH) == 0 && st->st_mode != h->top.st_mode;

    return S_ISDIR(st->st_mode) && st->st_uid == 0 && !is_private && depth > 0;
}

/* Returns whether the entry is dust's own file, a database that follows, or a directory with nothing else. */
static bool is_dusts(struct handover *h, int fd, const struct stat *st, unsigned depth)
{
    if (names_is_hidden(h->patterns, h->path) || database_follows(h, st)) {
        return true;
    }
    return may_enter(h, st, depth) && visit_entries(h, fd, is_dusts, depth - 1) > 0;
}

static bool give_entry(struct handover *h, int fd, const struct stat *st, unsigned depth)
{
    if (database_follows(h, st) && give(h, fd)) {
        ownership_follow(h->path);
    } else if (may_enter(h, st, depth) && !path_is_in_state(h->path) && is_dusts(h, fd, st, depth)) {
        /* The directory is given last, so that its new owner cannot change it during the visit. */
        visit_entries(h, fd, give_entry, depth - 1);
        give(h, fd);
    }
    return true;
}

/* Gives this member's databases in `dir` to the user who now owns that directory. */
void handover_directory(const char *patterns, const char *member, const char *dir)
{
    struct handover h = {.patterns = patterns, .member = member};
    size_t n = (size_t)(patterns_file_name(member) - member) - 1;
    bool is_within = strncmp(dir, member, n) == 0 && (dir[n] == '\0' || dir[n] == '/');
    int fd = open(dir, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

    if (fd < 0) {
        return;
    }

    /* If `dir` is the member's own directory, its first database is given first, because databases that arrive later
     * get that one's owner. */
    if (is_within && fstat(fd, &h.top) == 0 && dir[n] == '\0') {
        give_hidden_database(&h);
    }
    if (is_within && geteuid() == 0 && h.top.st_uid != 0) {
        snprintf(h.path, sizeof h.path, "%s", dir);
        visit_entries(&h, fd, give_entry, DATABASE_DEPTH_MAX);
    }
    close(fd);
}

void handover_watch(const char *patterns, const char *member)
{
    struct stat st;

    if (member == NULL || geteuid() != 0) {
        return;
    }
    watched.patterns = patterns;
    snprintf(watched.member, sizeof watched.member, "%s", member);
    watched.is_roots = lstat(names_directory_of(member, watched.dir), &st) == 0 && st.st_uid == 0;
}

/* Two threads may both hand over, so that neither goes on before it is done. */
void handover_if_changed(void)
{
    struct stat st;

    if (watched.is_roots && lstat(watched.dir, &st) == 0 && st.st_uid != 0) {
        handover_directory(watched.patterns, watched.member, watched.dir);
        watched.is_roots = false;
    }
}
