/* waiters - the holder's end of the barrier (vfs/db/barrier.h): the commits that wait for the next cut. */
#ifndef DUST_TOOLS_FILE_REPLICATION_WAITERS_H
#define DUST_TOOLS_FILE_REPLICATION_WAITERS_H

#include "tools/dust/run/files/context.h"

#define WAITERS_MAX 256U /* further ones wait in the socket's queue */

struct waiters {
    int listener, events;
    int busy[2]; /* the pipe */
    bool is_busy;
    int sockets[WAITERS_MAX]; /* oldest first */
    unsigned n;
    uint64_t told_ms;
};

/* `events` is the watcher's descriptor. It begins as busy. */
bool waiters_open(struct sync *s, struct waiters *w, int events);

/* The socket's name stays, so that a process of the program which is left over cannot commit. */
void waiters_close(struct waiters *w);

/* For a token that is no longer held. */
void waiters_remove_socket(const struct sync *s, int64_t token);

void waiters_set_busy(struct waiters *w, bool is_busy);
void waiters_accept(struct waiters *w);

/* Tests the signs, as a commit does. Any thread, while it is open. */
bool waiters_need_not_wait(const struct waiters *w);

/* Tells them, now and then, that files are being stored. */
void waiters_tell_progress(struct waiters *w);

/* Answers the oldest n. */
void waiters_answer(struct waiters *w, unsigned n, const struct err *result);

#endif
