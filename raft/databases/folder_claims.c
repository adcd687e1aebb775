/* A cluster has 2^32 bytes of the file, at a place that its id gives, and each member read-locks the byte of its own id. It
 * locks before it looks for others, so of two that come at once at least one is refused. */
#include "raft/databases/folder_claims.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/core/state.h"
#include "raft/identity/root.h"
#include "vfs/util/byte_lock.h"
#include "vfs/util/bytes.h"
#include "vfs/util/fd.h"
#include "vfs/util/off_stack.h"

#define CLUSTER_BYTES ((off_t)1 << 32)
#define CLAIM_PATH_SIZE (PATH_SIZE + DATABASE_NAME_MAX + 32)
#define MOUNT_FIELD "mnt_id:"

struct claim {
    struct claim *next;
    int fd;
    dev_t device;
    ino_t inode;
};

struct folder_claims {
    pthread_mutex_t mutex;
    struct claim *first;
};

struct folder_claims *folder_claims_new(void)
{
    struct folder_claims *claims = malloc(sizeof *claims);

    if (claims != NULL) {
        *claims = (struct folder_claims){.mutex = PTHREAD_MUTEX_INITIALIZER};
    }
    return claims;
}

void folder_claims_release(struct node *n)
{
    struct folder_claims *claims = n->folder_claims;

    pthread_mutex_lock(&claims->mutex);
    while (claims->first != NULL) {
        struct claim *c = claims->first;

        claims->first = c->next;
        close(c->fd);
        free(c);
    }
    pthread_mutex_unlock(&claims->mutex);
}

/* ---- one directory ---- */

/* Returns the id of the mount that the directory is on, or -1 if that is not known. The device would not tell a bind
 * mount from its source. */
static long mount_of(const char *dir)
{
    int fd = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
    char text[256] = "", path[64];
    const char *field;

    if (fd < 0) {
        return -1;
    }
    snprintf(path, sizeof path, "/proc/self/fdinfo/%d", fd);
    fd_read_start(path, 0, text, sizeof text - 1);
    close(fd);
    field = strstr(text, MOUNT_FIELD);
    return field != NULL ? strtol(field + strlen(MOUNT_FIELD), NULL, 10) : -1;
}

/* Does this member have a claim on the file at this path already? */
static bool is_held(const struct folder_claims *claims, const char *path)
{
    const struct claim *c = claims->first;
    struct stat st;

    if (c == NULL || lstat(path, &st) != 0) {
        return false;
    }
    while (c != NULL && (c->device != st.st_dev || c->inode != st.st_ino)) {
        c = c->next;
    }
    return c != NULL;
}

/* Whether somebody else has a lock between these offsets. */
static bool is_locked(int fd, off_t from, off_t to)
{
    return from < to && byte_lock_is_seen(fd, F_WRLCK, from, to - from);
}

/* Locks this member's byte of the file. Returns false if another member of the cluster has a lock too. */
static bool lock_alone(const struct node *n, int fd)
{
    off_t start = (off_t)(get32(n->self.cluster.b) >> 2) * CLUSTER_BYTES, own = start + (uint32_t)n->db->origin;

    (void)fcntl(fd, F_OFD_SETLK, &(struct flock){.l_type = F_RDLCK, .l_whence = SEEK_SET, .l_start = own, .l_len = 1});
    return !is_locked(fd, start, own) && !is_locked(fd, own + 1, start + CLUSTER_BYTES);
}

/* Claims the file at this path, and keeps it open for the lock's sake. DUST_NOTFOUND: there is no such file, or it
 * cannot be used. DUST_REFUSED: another member has it. DUST_NOMEM. */
static int take(struct node *n, const char *path, bool may_create)
{
    struct claim *c;
    struct stat st;
    int fd, rv;

    if (is_held(n->folder_claims, path)) {
        return DUST_OK;
    }
    fd = fd_high(open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK | (may_create ? O_CREAT : 0), 0644));
    if (fd < 0) {
        return DUST_NOTFOUND;
    }
    c = malloc(sizeof *c);
    if (c == NULL || fstat(fd, &st) != 0 || !S_ISREG(st.st_mode)) {
        rv = c == NULL ? DUST_NOMEM : DUST_NOTFOUND;
    } else if (!lock_alone(n, fd)) {
        rv = DUST_REFUSED;
    } else {
        *c = (struct claim){.next = n->folder_claims->first, .fd = fd, .device = st.st_dev, .inode = st.st_ino};
        n->folder_claims->first = c;
        return DUST_OK;
    }
    free(c);
    close(fd);
    return rv;
}

/* ---- a path ---- */

static int refuse(const char *dir, struct err *e)
{
    return err_set(e, DUST_REFUSED,
        "this member shares the directory %s with another member of its cluster, so they would overwrite each other's "
        "databases. Keep every directory with databases on each machine's own disk, and share only the other files: "
        "mount the shared storage on a subdirectory that has no databases, or set the program's upload directory to it",
        dir);
}

/* Claims each directory of `name` from the root down, which is each part before a slash. */
static int take_each(struct node *n, const char *root, const char *name, struct err *e)
{
    OFF_STACK(char, dir, CLAIM_PATH_SIZE);
    OFF_STACK(char, path, CLAIM_PATH_SIZE + sizeof FOLDER_CLAIM);
    long own_mount = mount_of(n->db->dir), claimed_mount = own_mount;

    for (const char *end = name; end != NULL; end = strchr(end, '/') != NULL ? strchr(end, '/') + 1 : NULL) {
        long mount;
        int rv;

        snprintf(dir, CLAIM_PATH_SIZE, "%s/%.*s", root, (int)(end - name), name);
        snprintf(path, CLAIM_PATH_SIZE + sizeof FOLDER_CLAIM, "%s" FOLDER_CLAIM, dir);
        mount = mount_of(dir);

        /* Create the file only in the topmost directory of another mount. Elsewhere, use one that another member has
         * created. */
        rv = take(n, path, mount >= 0 && own_mount >= 0 && mount != own_mount && mount != claimed_mount);
        if (rv == DUST_REFUSED) {
            return refuse(dir, e);
        }
        if (rv == DUST_NOMEM) {
            return err_set(e, rv, "out of memory");
        }
        claimed_mount = rv == DUST_OK ? mount : claimed_mount;
    }
    return DUST_OK;
}

int folder_claims_take(struct node *n, const char *name, struct err *e)
{
    OFF_STACK(struct root, root, 1);
    int rv = root_load(n->db->path, root, e);

    if (rv == DUST_OK) {
        pthread_mutex_lock(&n->folder_claims->mutex);
        rv = take_each(n, root->dir, name, e);
        pthread_mutex_unlock(&n->folder_claims->mutex);
    }
    return rv;
}

int folder_claims_take_directory(struct node *n, const char *dir, struct err *e)
{
    OFF_STACK(char, inside, PATH_SIZE + 1);
    OFF_STACK(struct root, root, 1);
    int rv = root_load(n->db->path, root, e);
    const char *name;

    snprintf(inside, PATH_SIZE + 1, "%s/", dir);
    name = root_name_of(root, inside);
    return rv == DUST_OK && name != NULL ? folder_claims_take(n, name, e) : rv;
}
