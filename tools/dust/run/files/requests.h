/* requests - the holder's end of tools/dust/run/database_file/flush_request.h: the flushes that wait, and the notices of opens.
 *
 *   unread ──its message──▶ answered at once, if the file is not replicated; otherwise new
 *   new ──a cut begins, and marks its file──▶ in the cut ──that is published──▶ answered
 *   in the cut ──its file is over --files-max──▶ waiting alone ──a cut has that file──▶ answered
 *
 * Invariant: a flush succeeds only if a cut that began after it has been published, and has its file.
 *
 * Failure cases
 *   - The file is skipped, or too large: the flush fails with EIO.
 *   - The cut fails for a reason of the machine's: it fails with ENOSPC or EIO. It goes on waiting while the cluster does not answer.
 *   - More arrive than there is room for: they stay in the socket's queue, where notices may be among them. */
#ifndef DUST_TOOLS_FILE_REPLICATION_REQUESTS_H
#define DUST_TOOLS_FILE_REPLICATION_REQUESTS_H

#include "tools/dust/run/files/capture.h"

#define REQUESTS_MAX 512U

enum request_state { REQUEST_UNREAD, REQUEST_NEW, REQUEST_IN_CUT, REQUEST_ALONE };

struct request_slot {
    int fd;
    enum request_state state;
    struct flush_request *message; /* allocated, once it has been read */
};

struct requests {
    int listener;
    struct request_slot slots[REQUESTS_MAX];
    unsigned n;
    uint64_t since_ms; /* a flush has been waiting all the time since then; 0: none is */
};

/* On any member with --files: lets the programs that start from now on know that their flushes may have to wait. */
void requests_announce(const struct sync *s);

bool requests_open(struct sync *s, struct requests *all);
void requests_close(struct requests *all);

/* Takes what has arrived. */
void requests_receive(struct sync *s, struct requests *all, struct capture *c);

unsigned requests_count(const struct requests *all, enum request_state state);

/* The socket of a request whose message has not come yet, or -1. */
int requests_first_unread(const struct requests *all);

/* Before a cut, and after it has been published. */
void requests_mark(struct sync *s, struct requests *all, struct capture *c);
void requests_answer(struct sync *s, struct requests *all, struct capture *c);

/* `error` is an errno value. */
void requests_fail(struct requests *all, int error);

#endif
