/* node - this process's part in a cluster: one loop thread per member, on which everything of Raft happens.
 *
 * SQL threads reach it in three ways only: the calls below, which queue a job under a mutex and wake the loop
 * (uv_async_send); `database.rep`, which it fills in; and the page store and the turn, which it changes. Nothing of
 * libuv or libraft is ever called from an SQL thread.
 *
 *   STARTING ──▶ RUNNING ──▶ STOPPING ──▶ STOPPED
 *       └──────────┴──▶ FAILED (not for this member: reads go on, writes are refused, the reason is kept)
 */
#ifndef DUST_RAFT_NODE_H
#define DUST_RAFT_NODE_H

#include "raft/core/options.h"
#include "raft/net/http_url.h"
#include "raft/net/roster.h"
#include "raft/replication/outcome.h"
#include "vfs/db/database.h"
#include "vfs/util/id_list.h"

struct node;

/* Start the loop thread and all that runs on it, and wait until the member is up (NODE_JOIN: taken in, its database
 * caught up, and a voter if it is to be one). Fills in db->rep. On failure nothing is left running.
 * DUST_EXISTS: address in use. DUST_NOLEADER: nobody answered in time. DUST_CORRUPT, DUST_VERSION, DUST_IO, … */
int node_start(struct node **out, struct database *db, const struct node_options *opt, struct err *e);

/* Stop the thread, empty db->rep, and free all. NULL is fine. Any thread but the loop's. */
void node_stop(struct node *n);

/* Stop the thread, but keep the object: what is asked of it from now on gets an error. For a database on which
 * connections are still open. */
void node_halt(struct node *n);

/* A short copy of where things stand. Any thread. */
struct node_view {
    uint64_t id, leader_id, term, applied, stored, commit;
    char address[ADDRESS_TEXT_MAX], leader[ADDRESS_TEXT_MAX];
    const char *role;   /* leader, follower, candidate, standby, spare, joining, recovering, stopped, failed */
    bool ready;         /* a leader is known and takes transactions */
    bool has_replaced;  /* this process has joined in the place of a member that had its address */
    bool promotion_due; /* a standby as yet, that asks to be made the voter that it joined as */
    unsigned kept_voters;
    char away[ROSTER_MAX * ID_LIST_ITEM_MAX]; /* the ids of the voters that are spares until they return */
    uint64_t turn_holder;
    unsigned in_flight;
    uint64_t log_bytes, snapshot_index;
    uint64_t messages_in, messages_out, bytes_in, bytes_out, dropped;
    char key[KEYS_MAX * (KEY_HINT_TEXT + 2)]; /* hints of the keys that it has */
    struct err failure;
    char slow[ERR_TEXT_MAX]; /* why it should not be used now: its disk is slow, or hangs. Otherwise empty */
};
void node_view(struct node *n, struct node_view *out);

struct node_member {
    uint64_t id;
    char address[ADDRESS_TEXT_MAX];
    int role; /* RAFT_VOTER, RAFT_STANDBY; RAFT_SPARE for a spare, and for a member that is being added */
    bool is_self, is_leader, has_match;
    bool superseded; /* a newer configuration is waiting to be committed */
    uint64_t match_index, lag;
    int64_t last_contact_ms; /* -1: unknown */
    char state[16];
    char version[16];        /* empty: unknown */
    char http[HTTP_URL_MAX]; /* empty: none */
};
/* The members as this one knows them; *list is to be freed by the caller. */
int node_members(struct node *n, struct node_member **list, unsigned *count, struct err *e);
/* The same according to the last committed configuration. If a change is under way, it waits a moment for that. */
int node_committed_members(struct node *n, struct node_member **list, unsigned *count, struct err *e);
/* Tell the other members, for the next few seconds, where this one's HTTP server is. An empty URL withdraws it. */
int node_advertise_http(struct node *n, const char *url, struct err *e);

struct node_entry {
    uint64_t index, term, origin, database;
    const char *kind;
    struct vid id, parent;
    uint32_t n_pages;
    uint64_t bytes;
    uint64_t time_us; /* 0: not recorded */
    char *sql;        /* may be NULL */
};
/* Entries that this member's log holds, from `from` on, at most `max`. To be freed with node_log_free. */
int node_log(struct node *n, uint64_t from, unsigned max, struct node_entry **list, unsigned *count, struct err *e);
void node_log_free(struct node_entry *list, unsigned count);

/* Change the cluster, through the leader, wherever it is. Waits at most timeout_ms. */
int node_change(struct node *n, enum node_change what, uint64_t id, uint32_t timeout_ms, struct err *e);

/* Has this member been told that it is none any more? Any thread. */
bool node_was_removed(struct node *n);

/* Say that this process is about to exit, and wait up to five seconds until the others can go on without this member
 * (health/departure.h). It goes on working, but is not promoted any more. */
int node_depart(struct node *n, struct err *e);

/* If this member leads, let another one lead, so that the cluster need not wait for an election when this process ends.
 * Waits at most timeout_ms (or about an election timeout). */
void node_hand_over(struct node *n, uint32_t timeout_ms);

/* Wait until this member has applied everything committed before the call (as the leader knows it). */
int node_catch_up(struct node *n, uint32_t timeout_ms, struct err *e);

/* outcome_find, for a database that is awake in this process. */
int node_outcome(
    struct database *db, const struct vid *id, uint64_t after, uint32_t timeout_ms, enum outcome *out, struct err *e);

/* Bring app.db to the newest agreed version (see database_checkpoint); waits until that is safe in the log. */
int node_checkpoint(struct database *db, struct err *e);

/* Waits while the only member of a new cluster is taking its first snapshot, or is about to. */
void node_await_first_snapshot(struct node *n, uint32_t timeout_ms);

#endif
