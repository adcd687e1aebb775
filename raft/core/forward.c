/* Forwarding a call to the leader.
 *
 *   call ──this member leads──▶ answered here, without this file
 *        ──another member leads──▶ request sent, waiting ──reply──▶ answered
 *                                                        ──deadline──▶ DUST_NOLEADER
 *        ──no leader is known──▶ DUST_NOLEADER
 *
 * After DUST_NOLEADER or DUST_AGAIN, forward_call tries again until its time is up.
 *
 * Invariant: a request number is never reused, not even by a later incarnation, so a late reply cannot be mistaken for
 * the reply to a newer request.
 *
 * Failure cases
 *   - A message is lost, or the leader is deposed meanwhile: the call reaches its deadline and is repeated.
 *   - The leader gets a request twice: it answers at once that the change is done, or that the member it was asked to
 *     remove does not exist.
 *   - A reply arrives after the deadline: it is dropped. */
#include "raft/core/forward.h"

#include <stdlib.h>
#include <string.h>

#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "vfs/util/clock.h"
#include "vfs/util/wait_scope.h"

#define ATTEMPT_MS 2000u /* how long one attempt waits before the next, which may go to another leader */
#define PAUSE_MS 50u     /* between two attempts, at most */

struct forward {
    struct call *waiting; /* for the leader's reply */
    uint64_t n_requests;  /* sent by this incarnation */
};

struct forward *forward_new(void)
{
    return calloc(1, sizeof(struct forward));
}

/* ---- answering ---- */

struct requester requester_of(const struct wire_head *from, const struct note *note)
{
    struct requester r = {.from = from->from, .request = note->req};

    memcpy(r.address, from->address, sizeof r.address);
    return r;
}

void requester_answer(struct node *n, struct requester *r, enum rpc_kind kind, int code, const char *text)
{
    if (r->call != NULL) {
        call_answer(r->call, code, text, 0, NULL);
        r->call = NULL; /* it has no address, so nothing is sent from now on */
        return;
    }
    rpc_send(n, r->address, r->from, status_reply_encode(kind, r->request, code, text));
}

/* ---- asking ---- */

/* Runs a call on the event loop, and repeats it until a leader gives a final answer or the time is up. */
int forward_call(
    struct node *n, job_fn run, uint64_t a0, uint64_t a1, uint64_t *result, uint32_t timeout_ms, struct err *e)
{
    uint64_t until = clock_ms() + timeout_ms;
    struct err last;
    int rv;

    for (;;) {
        uint64_t now = clock_ms();
        uint32_t left = now < until ? (uint32_t)(until - now) : 1;
        struct call_result r;

        /* Each attempt is short, so that a lost message or a deposed leader does not use up the whole timeout. */
        rv = jobs_call(n, run, a0, a1, left < ATTEMPT_MS ? left : ATTEMPT_MS, &r, &last);
        if (rv == DUST_OK && result != NULL) {
            *result = r.num;
        }
        if ((rv != DUST_AGAIN && rv != DUST_NOLEADER) || wait_is_over(until)) {
            break;
        }
        /* A new leader commits an entry as soon as it is elected, which ends this wait early. */
        store_wait_applied(n->db->store, store_applied(n->db->store) + 1, PAUSE_MS);
    }
    if (rv != DUST_OK && e != NULL) {
        *e = last;
    }
    return rv;
}

/* Sends a call's request to the leader, and keeps the call waiting until the reply arrives or its deadline passes. */
void forward_to_leader(struct node *n, struct call *call, struct note request)
{
    struct forward *f = n->forward;
    const char *address;
    raft_id leader = node_leader(n, &address);

    if (call_refuse_if_offline(n, call)) {
        return;
    }
    if (leader == 0 || leader == n->self.id) {
        call_answer(call, DUST_NOLEADER, NO_LEADER_TEXT, 0, NULL);
        return;
    }

    /* Counting from the incarnation keeps a late reply to an earlier process from matching this request. */
    call->request = request.req = n->boot + ++f->n_requests;
    call->next = f->waiting;
    f->waiting = call;
    rpc_send(n, address, leader, request);
}

/* Remove the call that waits for this reply from the list. NULL: there is none. */
static struct call *take_call(struct forward *f, uint64_t request)
{
    for (struct call **p = &f->waiting; *p != NULL; p = &(*p)->next) {
        if ((*p)->request == request) {
            struct call *call = *p;

            *p = call->next;
            return call;
        }
    }
    return NULL;
}

void forward_reply_received(struct node *n, const struct note *reply)
{
    struct call *call = take_call(n->forward, reply->req);
    char text[ERR_TEXT_MAX];

    if (call != NULL) {
        note_text(reply, text, sizeof text);
        call_answer(call, reply->code, text[0] != '\0' ? text : NULL, 0, NULL);
    }
}

void forward_tick(struct node *n)
{
    uint64_t now = clock_ms();

    for (struct call **p = &n->forward->waiting; *p != NULL;) {
        struct call *call = *p;

        if (now >= call->deadline_ms) {
            *p = call->next;
            call_answer(
                call, DUST_NOLEADER, "the leader did not answer in time. Check dust_members, then try again", 0, NULL);
        } else {
            p = &call->next;
        }
    }
}

void forward_fail(struct node *n, int code, const char *text)
{
    struct call *call = n->forward->waiting, *next;

    n->forward->waiting = NULL;
    for (; call != NULL; call = next) {
        next = call->next;
        call_answer(call, code, text, 0, NULL);
    }
}
