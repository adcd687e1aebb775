/* change - changes to the configuration and transfers of leadership, one at a time; and how a member learns that it is
 * no longer part of the cluster. The states are described at the top of change.c. Event loop thread only. */
#ifndef DUST_RAFT_MEMBERSHIP_CHANGE_H
#define DUST_RAFT_MEMBERSHIP_CHANGE_H

#include <raft.h>
#include <stdbool.h>

#include "raft/core/forward.h"
#include "raft/net/roster.h"

/* Kinds of change besides those of enum node_change. */
#define CHANGE_JOIN 100
#define CHANGE_MOVE 101
#define CHANGE_RETIRE 102 /* a demotion that nobody asked for, after which the member is a spare (health/spares.h) */
#define CHANGE_ENLIST 103 /* a promotion that no operator asked for: of a spare, or of a member that joins */
#define CHANGE_EVICT 104  /* the removal of a member, to make room for a process that joins (admit.c) */
#define CHANGE_SHED 105   /* a demotion that lasts until the member returns (health/surplus.h) */

/* Allocate the state. NULL: out of memory. */
struct change *change_new(void);

/* Handle deadlines and silent members; on a standby without a leader, ask whether it was removed. */
void change_tick(struct node *n);

/* Abandon the running change. A call from this member gets this error. */
void change_fail(struct node *n, int code, const char *text);

/* ---- on the leader ---- */

/* Make a change (enum node_change) to member `id`, and answer the requester now or when the change has ended.
 * CHANGE_TRANSFER to id 0 means to any voter. */
void change_lead(struct node *n, struct requester *a, int kind, raft_id id);

/* Promote a member that joins or returns. If that could not be committed without the member itself, demote a voter that is
 * down first, and tell the requester to ask again. */
void change_enlist(struct node *n, struct requester *a, raft_id id);

/* Is this server up, as strictly as a leader judges whether it still has a majority? */
bool change_answers_now(const struct node *n, const struct raft_server *s);

/* RPC_CHANGE has arrived. */
void change_received(struct node *n, const struct wire_head *from, const struct note *note);

/* Would change_begin succeed? */
bool change_may_begin(const struct node *n);

/* Does a member that has the log up to `match` lack so little that it could vote or lead at once? */
bool change_is_nearly_current(const struct node *n, raft_index match);

/* Is any change running? Is one of this kind? */
bool change_busy(const struct node *n);
bool change_running(const struct node *n, int what);

/* The next member with this role after `after` (0: the first) that is up and has the log, or failing that the one that
 * has most of it. One that has a slow disk or is stopping comes last. It goes round the configuration, so repeated calls reach every candidate. 0: there is none. */
raft_id change_next_up(const struct node *n, raft_id after, int role, const char **address);

/* ---- for admit.c and move.c, which call libraft themselves ---- */

/* Answers the requester of a change that has ended. */
typedef void (*change_over_fn)(struct node *n, struct requester *a, int code, const char *text);

/* Begin a change, which change_over ends. With `over` NULL, the requester gets a status reply. Returns false, and tells
 * the requester to try again, if another change is running. */
bool change_begin(struct node *n, struct requester *a, int what, raft_id subject, change_over_fn over);
void change_over(struct node *n, int code, const char *text);

/* The member that the running change is about, and the request to pass to libraft. */
raft_id change_subject(const struct node *n);
struct raft_change *change_raft_request(struct node *n);

/* A libraft callback that ends the change. */
void change_done(struct raft_change *req, int status);

/* End a change that libraft has refused. `before` is libraft's array of servers before the call. If memory ran out half
 * way, libraft has freed the array that it now points to; it is forgotten, and the instance is restarted. */
void change_not_begun(struct node *n, int status, const struct raft_server *before);

/* ---- on any member ---- */

/* How many voters does the current configuration have? */
unsigned change_count_voters(const struct node *n);

/* Was this member demoted on purpose? Then its own request for promotion is refused. */
bool change_was_demoted(const struct node *n, raft_id id);

/* Remember that it was, or that it was not. */
void change_note_demoted(struct node *n, raft_id id, bool demoted);

/* Remember the demotions that the leader's status heartbeat lists. */
void change_roster(struct node *n, const struct roster *r);

/* RPC_REMOVED has arrived. */
void change_removed(struct node *n, const struct wire_head *from, const struct note *note);

/* The leader knows that this member had stored the log up to `had`, and it started with less. Fail it as a clone. */
void change_forgotten(struct node *n, raft_index had);

#endif
