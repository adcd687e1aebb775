#include "raft/node/forked.h"

#include <stdbool.h>
#include <string.h>
#include <unistd.h>

#include "raft/core/state.h"
#include "raft/databases/folder_claims.h"
#include "vfs/util/fd.h"
#include "vfs/util/path.h"

static bool is_claim(const char *target, ssize_t len)
{
    ssize_t n = (ssize_t)strlen("/" FOLDER_CLAIM);

    return len >= n && memcmp(target + len - n, "/" FOLDER_CLAIM, (size_t)n) == 0;
}

static bool is_parents(int fd, void *ctx)
{
    const struct database *db = ctx;
    const struct replica *replica = db->rep.ctx;
    const struct node *node = replica != NULL ? replica->node : NULL;
    size_t n = strlen(db->dir);
    char target[PATH_SIZE];
    ssize_t len;

    len = readlink(FD_LINK(fd), target, sizeof target);
    return (len > 0 && (size_t)len > n && memcmp(target, db->dir, n) == 0 && target[n] == '/') ||
           is_claim(target, len) ||
           (len > 7 && memcmp(target, "socket:", 7) == 0 && node != NULL && db->id == 0 && node->peers != NULL &&
               peers_has_socket(node->peers, fd));
}

void forked_close(const struct database *db)
{
    fd_close_those(is_parents, (void *)db);
}
