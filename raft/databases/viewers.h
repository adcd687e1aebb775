/* viewers - which other members have a view of which database (vfs/store/mirror.h), and which of them commits wait for
 * (member_wait.h).
 *
 * A member that has views sends the list of their databases to every other member: when it changes, and every REPEAT_MS.
 * The receiver answers with its own list, which keeps a connection open in both directions. It forgets a list after
 * FORGET_MS. Without views, nothing is sent.
 *
 *   awaited ──it misses the bound──▶ late ──any answer──▶ awaited
 *   awaited ──STRIKES_MAX answers in a row take much longer than a commit, or it is late twice in a row──▶ far
 *   far ──a prompt answer──▶ awaited;  late or far ──it restarts──▶ awaited
 *
 * A member that is late or far is skipped. Every PROBE_MS one commit still asks it, but does not wait for the answer.
 *
 * Invariant: all of this is a hint. If it is wrong, a commit waits in vain, or a view is a moment behind.
 *
 * Failure cases
 *   - A list is lost, or the receiver has restarted: the next one replaces it.
 *   - A view or its member dies: it is forgotten.
 *   - A member has views of more than VIEWS_MAX databases: the others are not waited for.
 *
 * Event loop thread only, except viewers_look. */
#ifndef DUST_RAFT_DATABASES_VIEWERS_H
#define DUST_RAFT_DATABASES_VIEWERS_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/net/wire.h"

struct node;
struct replica;

enum viewer {
    VIEWER_NONE, /* it has no view of that database */
    VIEWER_AWAITED,
    VIEWER_SKIPPED,
    VIEWER_TO_PROBE, /* skipped, and it is time to ask it again */
};

/* Allocate the state. NULL: out of memory. */
struct viewers *viewers_new(void);

/* A view has opened on this member. Any thread. */
void viewers_look(struct node *n);

/* RPC_VIEWS has arrived. */
void viewers_received(struct node *n, const struct wire_head *from, const struct note *note);

/* Sends what is due. Call before the event loop sleeps. */
void viewers_poll(struct node *n);

/* Tells the database's connections whether their commits have anybody to ask. */
void viewers_publish(struct replica *r);

enum viewer viewers_state(const struct node *n, raft_id id, uint64_t database);

/* A member has been asked for a commit, has answered after took_us, or has missed the bound. took_us is 0 if no commit
 * waits for the answer any more. */
void viewers_asked(struct node *n, raft_id id);
void viewers_answered(struct node *n, raft_id id, uint64_t took_us);
void viewers_missed(struct node *n, raft_id id);

#endif
