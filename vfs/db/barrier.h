/* barrier - makes a commit on the machine where `dust run --files` has the lock wait until the files that were written before it
 * are stored.
 *
 * `dust run` listens on a socket that is named after its lock's token, from before it settles. A commit connects, and gets a
 * `struct err` when a cut that began later has been committed. With it come two descriptors, the *signs*: the kernel's queue of
 * events, and a pipe that can be read from before that queue is drained until all that was in it is stored. So if neither can be read,
 * tested in this order, a later commit need not ask.
 *
 *   unknown ──there is no socket──▶ absent;  unknown ──an answer──▶ has the signs;  either ──another token──▶ unknown
 *
 * Only the holder's own program can rely on the socket's absence, because that program starts later. Others look each time.
 *
 * The commit holds its database's write lock meanwhile. The files' store has a lock of its own, and no barrier.
 *
 * Failure cases, in which nothing has been staged, so that the outcome is known
 *   - `dust run` has died: the pipe reports that, and the socket refuses the connection. A dead holder keeps its token until another
 *     takes the lock. So another program's commits are only aborted if it has seen that holder alive, and only for the timeout.
 *   - It makes no progress for the commit's timeout.
 *   - It cannot store a file, and answers with the reason.
 *
 * Any thread. */
#ifndef DUST_VFS_DB_BARRIER_H
#define DUST_VFS_DB_BARRIER_H

#include <pthread.h>
#include <stdint.h>
#include <sys/socket.h>
#include <sys/un.h>

#include "vfs/paths/sync_names.h"
#include "vfs/util/err.h"

#define BARRIER_SOCKET SYNC_FILE_PREFIX "%llu.socket"
#define BARRIER_PROGRESS (-1) /* as the code of an answer that is not the last */
#define BARRIER_SIGNS 2

struct store;

union barrier_control {
    struct cmsghdr header;
    char bytes[CMSG_SPACE(BARRIER_SIGNS * sizeof(int))];
};

#define BARRIER_HOLDERS 4U /* the first is for the program's own token */

struct barrier_holder {
    uint64_t token; /* 0: unknown */
    bool has_signs;
    int signs[BARRIER_SIGNS];
    uint64_t lost_ms; /* when it was first found dead; 0: it has not been */
};

struct barrier {
    pthread_mutex_t mutex;
    struct barrier_holder holders[BARRIER_HOLDERS];
    _Atomic uint64_t next_look_ms; /* until then, the member is taken never to have had --files */
};

/* The commit that waits. */
struct barrier_wait {
    struct barrier *barrier;
    const char *dir; /* the data directory of the first database */
    uint32_t timeout_ms;
    struct store *store; /* whose write lock it holds, or NULL */
};

void barrier_init(struct barrier *b);

/* It is unknown afterwards. */
void barrier_close(struct barrier *b);

/* The address is short, because it leads through the descriptor that is returned. -1, with errno. */
int barrier_address(const char *dir, uint64_t token, struct sockaddr_un *out);

/* For the committing program's own token, and for another one with its place in lock_tokens.h. They return dust's codes. */
int barrier_await(const struct barrier_wait *wait, uint64_t token, struct err *e);
int barrier_await_other(const struct barrier_wait *wait, unsigned place, uint64_t token, struct err *e);

/* For any holder on this machine, while the tokens are not known. */
int barrier_await_any(const struct barrier_wait *wait, struct err *e);

#endif
