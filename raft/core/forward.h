/* forward - requests that only the leader can answer, and the requesters that wait for those answers. The states and
 * failure cases are at the top of forward.c. Event loop thread only, except forward_call. */
#ifndef DUST_RAFT_CORE_FORWARD_H
#define DUST_RAFT_CORE_FORWARD_H

#include <raft.h>
#include <stdint.h>

#include "raft/core/jobs.h"
#include "raft/net/messages.h"

#define NO_LEADER_TEXT "no leader is known. Check that a majority of the voters is running and reachable"

/* The caller waiting for an answer: a call from this process, or another member. All zeros if there is none. */
struct requester {
    struct call *call; /* NULL: the request came in a message, and the other fields describe it */
    raft_id from;      /* 0: a process that is joining */
    uint64_t request;
    char address[ADDRESS_TEXT_MAX];
};

/* The sender of this request. */
struct requester requester_of(const struct wire_head *from, const struct note *note);

/* Answer with a code and a text, which may be NULL. `kind` is the message to use if the requester is another member.
 * A call is answered only once; later answers to it are ignored. */
void requester_answer(struct node *n, struct requester *r, enum rpc_kind kind, int code, const char *text);

/* Allocate the state. NULL: out of memory. */
struct forward *forward_new(void);

/* As jobs_call, but repeat the call while its answer is DUST_AGAIN or DUST_NOLEADER, for at most timeout_ms. On success
 * *result is the number in the answer; `result` and `e` may be NULL. SQL threads. */
int forward_call(
    struct node *n, job_fn run, uint64_t a0, uint64_t a1, uint64_t *result, uint32_t timeout_ms, struct err *e);

/* Send a request to the leader, which is another member, and answer the call with its status reply. The request's
 * number is filled in here. */
void forward_to_leader(struct node *n, struct call *call, struct note request);

/* The leader's reply to such a request has arrived. */
void forward_reply_received(struct node *n, const struct note *reply);

/* Answer the calls whose deadline has passed. */
void forward_tick(struct node *n);

/* Answer every waiting call with this error. */
void forward_fail(struct node *n, int code, const char *text);

#endif
