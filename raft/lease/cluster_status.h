/* cluster_status - what the members tell each other about themselves, in the messages of the write lease. See
 * cluster_status.c. Event loop thread only. */
#ifndef DUST_RAFT_LEASE_CLUSTER_STATUS_H
#define DUST_RAFT_LEASE_CLUSTER_STATUS_H

#include <raft.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft/membership/divergence.h"
#include "raft/membership/versions.h"
#include "raft/net/messages.h"
#include "raft/net/roster.h"

#define ROSTER_BYTES_MAX (ROSTER_MAX * ROSTER_LINE_SIZE)

/* Allocates the state. NULL: out of memory. */
struct cluster_status *cluster_status_new(void);

/* ---- on the leader ---- */

/* This member leads and accepts transactions now. */
void cluster_status_leader_ready(struct node *n);

bool cluster_status_heartbeat_due(const struct node *n);

/* A status heartbeat is about to be sent. Encodes its roster, and returns the bytes used. */
size_t cluster_status_begin_heartbeat(struct node *n, uint8_t out[ROSTER_BYTES_MAX]);

/* Adds the members' part to a lease state for this member. If that has a roster, it then points into `releases`. */
void cluster_status_fill_state(
    struct node *n, raft_id to, struct lease_state *state, uint8_t releases[VERSIONS_TABLE_SIZE]);

void cluster_status_read_request(struct node *n, raft_id from, const struct lease_request *request);

/* At most this long ago, a majority of the voters was in this leader's term. */
uint64_t cluster_status_majority_age_ms(const struct node *n);

/* ---- on any member ---- */

/* A lease request with only the member's part; `own` is divergence_own. It may point into `releases`. */
struct lease_request cluster_status_request(
    struct node *n, struct history_point own, uint8_t releases[VERSIONS_TABLE_SIZE]);

/* False: this member turns out to be an old backup, and has failed. */
bool cluster_status_read_state(struct node *n, const struct lease_state *state);

/* The Raft state, the term or the leader has changed. False: this member still leads the same term, so its leases stay. */
bool cluster_status_leader_changed(struct node *n);

/* The status of the members, from the last status heartbeat. */
const struct roster *cluster_status_roster(const struct node *n);

/* Has this member no leader, or has the leader lately not heard from it or from a majority? Safety does not depend on it. */
bool cluster_status_is_cut_off(const struct node *n);

#endif
