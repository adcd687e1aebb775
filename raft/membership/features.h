/* features - which release each member runs, and whether all support a feature. See features.c. Event loop only. */
#ifndef DUST_RAFT_MEMBERSHIP_FEATURES_H
#define DUST_RAFT_MEMBERSHIP_FEATURES_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/core/state.h"
#include "raft/net/messages.h"

#define FEATURES_TABLE_SIZE (MAX_MEMBERS * RELEASE_LINE_SIZE)

/* Allocate the state. NULL: out of memory. */
struct features *features_new(void);

/* ---- what is known ---- */

/* Do all members of the configuration support this feature? Meant for the leader, which hears from everybody. */
bool features_all(const struct node *n, enum feature feature);

/* Is this member known to support it, by its last report? */
bool features_member_supports(const struct node *n, raft_id id, enum feature feature);

/* Has a member said that it runs a release without it? */
bool features_known_to_lack(const struct node *n, enum feature feature);

/* Does the newest incarnation of another member that is known here support this feature? */
bool features_member_has(const struct node *n, raft_id id, enum feature feature);

/* Is another member known to run a release without it? One that has just started may not have said so yet. */
bool features_member_lacks(const struct node *n, raft_id id, enum feature feature);

/* Write why `what` ("a host name as a member's address") is refused while features_all is false: which members lack
 * the feature, and what to do. */
void features_explain(const struct node *n, enum feature feature, const char *what, char *text, size_t size);

/* On the leader: may a process of this release join? False if it lacks a feature that is in use; *why then says so. */
bool features_allow_joiner(struct node *n, struct release joiner, const char **why);

/* The member's version as text; an empty string if it is not known. */
void features_version(const struct node *n, raft_id id, char out[RELEASE_TEXT_MAX]);

/* On the leader: tells this member's connections which features all members support. Returns whether any page size is
 * among them. */
bool features_update(struct node *n);

/* ---- how it becomes known ---- */

/* A member of the configuration has itself said which release it runs. */
void features_reported(struct node *n, raft_id id, uint64_t incarnation, struct release release);

/* Encode what this member knows, for another one. `out` has FEATURES_TABLE_SIZE bytes. Returns the bytes used. */
uint32_t features_table(const struct node *n, uint8_t *out);

/* Take over what is new in another member's table. */
void features_merge(struct node *n, const uint8_t *table, uint32_t len);

/* On a follower: a status heartbeat has arrived, with the leader's table or, from version 0.1.0, without one. */
void features_heartbeat(struct node *n, const struct wire_head *from, const struct lease_state *state);

/* On a follower: did the leader's last table lack a member that is known here? */
bool features_leader_knows_less(const struct node *n);

/* If this RPC_FETCH or RPC_FETCH_REPLY is a probe or the answer to one, handle it and return true. */
bool features_probe_received(struct node *n, const struct wire_head *from, const struct note *note);

#endif
