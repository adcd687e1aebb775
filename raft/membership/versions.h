/* versions - which release each member runs, and the refusal of those that are too old. See versions.c. Event loop only. */
#ifndef DUST_RAFT_MEMBERSHIP_VERSIONS_H
#define DUST_RAFT_MEMBERSHIP_VERSIONS_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/core/state.h"
#include "raft/net/messages.h"

#define VERSIONS_TABLE_SIZE (MAX_MEMBERS * RELEASE_LINE_SIZE)

/* Allocates the state. NULL: out of memory. */
struct versions *versions_new(void);

/* ---- what is known ---- */

/* Has this member last reported `version`, such as "0.9.0", or a later one? False if it has reported none. */
bool versions_member_has(const struct node *n, raft_id id, const char *version);

bool versions_member_is_known(const struct node *n, raft_id id);

/* The member's version as text; an empty string if it is not known. */
void versions_text(const struct node *n, raft_id id, char out[RELEASE_TEXT_MAX]);

/* ---- refusing old releases ---- */

/* DUST_VERSION: this incarnation of the member has reported a release that is too old. `e` may be NULL. */
int versions_check_member(const struct node *n, raft_id id, uint64_t incarnation, struct err *e);

/* May a message from this sender be acted on? The first refusal of each incarnation is logged. */
bool versions_admit(struct node *n, const struct wire_head *from);

/* DUST_VERSION: the process at this address is too old to join. */
int versions_check_joiner(const char *address, struct release release, struct err *e);

/* ---- how it becomes known ---- */

/* A member of the configuration has itself said which release it runs. */
void versions_reported(struct node *n, raft_id id, uint64_t incarnation, struct release release);

/* Encodes what this member knows. `out` has VERSIONS_TABLE_SIZE bytes. Returns the bytes used. */
uint32_t versions_table(const struct node *n, uint8_t *out);

/* Takes over what is new in another table. */
void versions_merge(struct node *n, const uint8_t *table, uint32_t len);

/* Has anything been learned since the last call? */
bool versions_take_news(struct node *n);

/* On a follower: a status heartbeat has arrived. */
void versions_heartbeat(struct node *n, const struct wire_head *from, const struct lease_state *state);

/* On a follower: did the leader's last table lack a member that is known here? */
bool versions_leader_knows_less(const struct node *n);

#endif
