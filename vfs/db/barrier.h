/* barrier - makes the commit of a program under `dust run --files` wait until the files that were written before it are stored.
 *
 * `dust run` listens on a socket that is named after its lock's token, from before the program starts. A commit connects, and gets a
 * `struct err` when a cut that began later has been committed. With it come two descriptors, the *signs*: the kernel's queue of
 * events, and a pipe that can be read from before that queue is drained until all that was in it is stored. So if neither can be read,
 * tested in this order, a later commit need not ask.
 *
 *   unknown ──there is no socket──▶ absent;  unknown ──an answer──▶ has the signs;  either ──another token──▶ unknown
 *
 * The commit holds its database's write lock meanwhile. The files' store has a lock of its own, and no barrier.
 *
 * Failure cases, in which nothing has been staged, so that the outcome is known
 *   - `dust run` has died: the pipe reports that, and the socket refuses the connection.
 *   - It makes no progress for the commit's timeout, or has not finished after twelve times that.
 *   - It cannot store a file, and answers with the reason.
 *
 * Any thread. */
#ifndef DUST_VFS_DB_BARRIER_H
#define DUST_VFS_DB_BARRIER_H

#include <pthread.h>
#include <stdint.h>
#include <sys/socket.h>
#include <sys/un.h>

#include "vfs/util/err.h"
#include "vfs/util/sync_names.h"

#define BARRIER_SOCKET SYNC_FILE_PREFIX "%llu.socket"
#define BARRIER_PROGRESS (-1) /* as the code of an answer that is not the last */
#define BARRIER_SIGNS 2

struct store;

union barrier_control {
    struct cmsghdr header;
    char bytes[CMSG_SPACE(BARRIER_SIGNS * sizeof(int))];
};

struct barrier {
    pthread_mutex_t mutex;
    uint64_t token; /* 0: unknown */
    bool has_signs;
    int signs[BARRIER_SIGNS];
};

void barrier_init(struct barrier *b);

/* It is unknown afterwards. */
void barrier_close(struct barrier *b);

/* `dir` is the data directory of the first database. The address is short, because it leads through the descriptor that is
 * returned. -1, with errno. */
int barrier_address(const char *dir, uint64_t token, struct sockaddr_un *out);

/* Returns one of dust's codes. */
int barrier_await(
    struct barrier *b, const char *dir, uint64_t token, uint32_t timeout_ms, struct store *store, struct err *e);

#endif
