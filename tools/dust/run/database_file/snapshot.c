#include "tools/dust/run/database_file/snapshot.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/statvfs.h>

#include "tools/dust/common/unnamed_file.h"
#include "tools/dust/run/database_file/content.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/acl.h"
#include "vfs/util/fd.h"

#define STEP_BYTES ((uint64_t)1 << 20)

struct snapshot {
    struct file_rules rules;
    struct content content;
    struct stat real;
    uint64_t n_copied, n_bytes;
    bool is_finished;
    int fd;
    char path[PATH_SIZE];
};

/* Marks the file as finished, and gives it the database's group and permissions, because `cp -p` takes them from its descriptor. A mode
 * alone would give a list's mask to the group. */
static bool finish(struct snapshot *s)
{
    struct stat st;
    struct acl acl;

    acl_load(s->path, ACL_OF_ACCESS, s->real.st_mode, &acl);
    acl.entries[0].rights = (acl.entries[0].rights & W_OK) | R_OK;
    if (fstat(s->fd, &st) == 0 && st.st_gid != s->real.st_gid) {
        (void)!fchown(s->fd, (uid_t)-1, s->real.st_gid);
    }
    if (!acl_store(FD_LINK(s->fd), ACL_OF_ACCESS, &acl) || fstat(s->fd, &st) != 0) {
        st.st_mode = acl_narrowest_mode(&acl);
    }
    return fchmod(s->fd, (st.st_mode & DEFFILEMODE) | SNAPSHOT_MARK) == 0;
}

/* Copies up to this many more bytes. After the last, it marks the file as finished and lets the reader go on. */
static int copy_more(struct snapshot *s, uint64_t n)
{
    const struct timespec times[] = {s->real.st_mtim, s->real.st_mtim};
    uint64_t end = s->n_bytes - s->n_copied < n ? s->n_bytes : s->n_copied + n;
    int error = content_copy_part(&s->content, s->fd, s->n_copied, end);

    s->n_copied = end;
    if (error != 0) {
        return error;
    }
    s->is_finished = end == s->n_bytes;
    if (futimens(s->fd, times) != 0 || (s->is_finished && !finish(s))) {
        return errno;
    }
    return s->is_finished ? flock(s->fd, LOCK_UN) : 0;
}

/* Creates the unfinished file, unless the disk could not take the whole copy. */
static int create(struct snapshot *s, off_t size)
{
    struct statvfs disk;

    s->fd = open_unnamed(DATA_DIR(s->path));
    if (s->fd < 0 || fstatvfs(s->fd, &disk) != 0) {
        return errno;
    }
    if (disk.f_blocks != 0 && (uint64_t)disk.f_bavail * disk.f_frsize < s->n_bytes) {
        return ENOSPC;
    }
    if (flock(s->fd, LOCK_EX) != 0 || ftruncate(s->fd, size) != 0 ||
        fchmod(s->fd, S_IRUSR | S_IWUSR | SNAPSHOT_UNFINISHED | SNAPSHOT_MARK) != 0) {
        return errno;
    }
    return 0;
}

int snapshot_begin(
    const struct file_rules *rules, const char *path, off_t small_bytes, bool pads, struct snapshot **out)
{
    struct snapshot *s = *out = malloc(sizeof *s);
    off_t size;
    int error;

    if (s == NULL) {
        return ENOMEM;
    }
    *s = (struct snapshot){.rules = *rules, .fd = -1};
    snprintf(s->path, sizeof s->path, "%s", path);
    error = stat(path, &s->real) == 0 ? content_open(&s->content, &s->rules, s->path) : errno;
    if (error == 0) {
        error = content_pin(&s->content);
    }
    if (error != 0) {
        return error;
    }
    s->n_bytes = s->content.is_empty && !pads ? 0 : member_api->size(s->content.member.f);
    size = pads && s->real.st_size > (off_t)s->n_bytes ? s->real.st_size : (off_t)s->n_bytes;
    error = create(s, size);
    return error != 0 ? error : copy_more(s, size <= small_bytes ? s->n_bytes : SNAPSHOT_FIRST_BYTES);
}

int snapshot_descriptor(const struct snapshot *s)
{
    return s->fd;
}

bool snapshot_is_finished(const struct snapshot *s)
{
    return s->is_finished;
}

void snapshot_end(struct snapshot *s, bool (*is_wanted)(void *ctx, int fd), void *ctx)
{
    if (s == NULL) {
        return;
    }
    while (!s->is_finished && is_wanted != NULL && is_wanted(ctx, s->fd) && copy_more(s, STEP_BYTES) == 0) {
    }
    fd_close(s->fd);
    content_close(&s->content);
    free(s);
}
