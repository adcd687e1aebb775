/* state - what all parts of a running member share.
 *
 * `struct node` holds the shared state and one pointer to each part. A part's struct is private to its own source file,
 * so one part reaches another only through that part's header. Calls go to the same or a lower folder. Where a part has
 * to notify a higher one, it uses a callback from `struct node_events`. What belongs to one database is in its
 * `struct replica`, which is built in the same way.
 *
 * Everything belongs to the event loop thread unless a comment says otherwise. A field with a file name in its comment
 * is written only by that file, and cleared by restart.c where the comment says so.
 *
 * The member has two lifecycles. `state` is what SQL threads see:
 *
 *   STARTING ──▶ RUNNING ──▶ STOPPING ──▶ STOPPED
 *       └──────────┴──▶ FAILED
 *
 * Within it, the libraft instance can be restarted any number of times (node/restart.c):
 *
 *   no instance ──▶ running ──▶ stopping ──the event loop has ended──▶ no instance, if `restarting` is set */
#ifndef DUST_RAFT_CORE_STATE_H
#define DUST_RAFT_CORE_STATE_H

#include <pthread.h>
#include <raft.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <uv.h>

#include "raft/core/addresses.h"
#include "raft/core/options.h"
#include "raft/core/replica.h"
#include "raft/identity/member.h"
#include "raft/identity/starts.h"
#include "raft/libraft/guard.h"
#include "raft/libraft/inside.h"
#include "raft/net/peer.h"
#include "raft/net/roster.h"
#include "raft/storage/promise.h"
#include "vfs/db/database.h"

#define TICK_MS 20u            /* the period of every part's tick function */
#define MAX_MEMBERS ROSTER_MAX /* in one cluster */

struct node;
struct note;

enum node_state { NODE_STARTING, NODE_RUNNING, NODE_STOPPING, NODE_STOPPED, NODE_FAILED };

/* Every call from a lower part to a higher one. They are synchronous; node/parts.c says where each leads. */
struct node_events {
    /* The member cannot continue until its process is restarted. */
    void (*fail)(struct node *n, const struct err *why);
    /* Close the libraft instance, and start it again once the disk works and the files are in place. */
    void (*restart_later)(struct node *n, const struct err *why);

    /* A joining member has its identity: start the libraft instance. */
    int (*start_raft)(struct node *n, struct err *e);

    /* Jobs that submit transactions have run. */
    void (*transactions_queued)(struct node *n);
    /* An RPC is about to be sent to this member. Entries that were held back for it have to leave first. */
    void (*before_rpc)(struct node *n, raft_id to);
    /* One chunk of a transaction has been applied; `last` if it completes the transaction. */
    void (*applied)(struct replica *r, const struct vid *id, uint32_t chunk, bool last);
    /* Another transaction was applied in place of this member's speculative versions. */
    void (*aborted)(struct replica *r);
    /* This member leads and has applied every entry of earlier terms. */
    void (*leader_ready)(struct node *n);
    /* The member that was granted the write lease and still waits for its start version; 0: none. */
    raft_id (*awaited_member)(struct replica *r);
    /* Up to which index may commits return? The newest one that waits has the index `awaited`. */
    raft_index (*visible_index)(struct replica *r, raft_index awaited);
    /* The answer to read_index_confirm_lease. */
    void (*lease_confirmed)(struct node *n, raft_id id, uint64_t request, raft_index index);

    /* The sender of a snapshot transfer has replied with an error. */
    void (*transfer_refused)(struct node *n, const struct note *reply);
    /* A repair has ended because the sender cannot read the page either. */
    void (*repair_refused)(struct replica *r);
    /* May a repair still fetch its pages from this member? */
    bool (*repair_may_ask)(const struct replica *r, raft_id id);
};

struct node {
    struct database *db;      /* the first database. Its data directory, options, errors and metrics are the member's */
    struct replica *replicas; /* the databases that are awake */
    const struct node_events *events;
    struct node_options opt;

    /* Identity. */
    struct member self;             /* the content of the `member` file */
    char address[ADDRESS_TEXT_MAX]; /* where the others reach this member */
    uint64_t boot;                  /* this incarnation (identity/starts.h) */
    uint64_t started_ms;            /* when it started, by clock_boot_ms() */
    uint64_t name_wait_ms;          /* how long the start waited for a host name in `bind` */
    raft_index loaded_index;        /* the last entry in the log at that time */
    bool accepted;                  /* node_accept has recorded this incarnation */
    struct starts starts;           /* the incarnations of the other members */

    /* Shared with SQL threads. */
    pthread_mutex_t mutex;
    pthread_cond_t cond;
    _Atomic int state;    /* enum node_state; changed under the mutex */
    _Atomic bool removed; /* the leader has said that this member was removed; change.c */
    struct err failure;   /* why the member has failed or is waiting to restart; changed under the mutex */
    bool up;              /* node_start may return; under the mutex */

    uv_loop_t loop;
    uint64_t ticks;             /* since the member started; loop.c */
    _Atomic uint64_t ticked_ms; /* the last one, by clock_ms(), for any thread; loop.c */

    /* The libraft instance. restart.c clears all of these. */
    struct raft raft;
    struct guard guard;
    struct storage *storage;    /* io.c */
    bool raft_open;             /* raft_init has succeeded; node.c */
    bool running;               /* raft_start has succeeded; node.c */
    bool stopping;              /* the instance is being closed: start nothing new */
    bool departing;             /* its process is about to exit; departure.c */
    bool raft_closed;           /* libraft has finished closing; node.c */
    bool restarting;            /* while `stopping`: another instance follows */
    uint64_t program_commits;   /* on this member, without those to a store of files; submit.c */
    uint64_t messages_rejected; /* malformed, or not meant for this member; dispatch.c */

    bool restart_pending;    /* there is no instance until the disk works again; restart.c */
    struct promise promise;  /* the watermark file */
    struct peers *peers;     /* NULL while there is no instance; node.c */
    struct err undecrypted;  /* why the last message that could not be decrypted was refused; dispatch.c */
    uint64_t undecrypted_ms; /* when that was; 0: never */

    uint64_t changed_ms; /* when the Raft state, the term or the leader last changed; loop.c */
    bool leader_ready;   /* the leader has said that it accepts transactions; cluster_status.c */
    bool disputed;       /* on the leader: a voter has another history, and no majority has decided; divergence.c */
    bool unconfirmed;    /* counts on the leader: no majority is known to share its history; divergence.c */
    bool forming;        /* its cluster is not known to accept writes yet; bootstrap.c, bootstrap_wait.c */
    bool heartbeat_due;  /* set by node_request_heartbeat, cleared by cluster_status.c */

    uint64_t patient_until_ms; /* members may be silent until then; large_commit.c */

    uint64_t waiting_writers; /* on the leader: connections of all members that wait to write; lease_leader.c */

    uint64_t ready_ms;   /* on the leader: since when it accepts transactions; parts.c */
    uint64_t last_grant; /* of any write lease; lease_leader.c */

    /* For the databases that wake up later. */
    int refusal;             /* what writers get at once, or DUST_OK; replica.c */
    bool is_caught_up;       /* a local read need not ask; replica.c, read_index.c */
    bool releases_databases; /* the member is leaving, and makes them plain databases; database_calls.c */
    unsigned n_checkpoints;  /* of added databases, in the thread pool; checkpointer.c */

    /* The parts, lowest folder first. They exist for as long as the node does. */
    struct addresses *addresses;
    struct job_queue *jobs;
    struct forward *forward;
    struct health_table *health_table;
    struct rights_table *rights_table;
    struct archivers *archivers;
    struct catalog *catalog;
    struct renames *renames;
    struct name_records *name_records;
    struct rename_cleanup *rename_cleanup;
    struct early_commit *early_commit;
    struct fsm *fsm;
    struct io *io;
    struct named_locks *named_locks;
    struct proposer *proposer;
    struct read_index *read_index;
    struct replicate *replicate;
    struct retention *retention;
    struct throttle *throttle;
    struct installer *installer;
    struct receiver *receiver;
    struct sender *sender;
    struct admit *admit;
    struct bootstrap *bootstrap;
    struct change *change;
    struct divergence *divergence;
    struct versions *versions;
    struct join *join;
    struct move *move;
    struct cluster_status *cluster_status;
    struct lock_renewal *lock_renewal;
    struct read_lease_leader *read_lease_leader;
    struct read_lease_member *read_lease_member;
    struct single_member *single_member;
    struct seen_logs *seen_logs;
    struct condition *condition;
    struct erasure *erasure;
    struct fast_election *fast_election;
    struct key_reload *key_reload;
    struct moved_files *moved_files;
    struct programs *programs;
    struct refetch *refetch;
    struct reports *reports;
    struct slow_disk *slow_disk;
    struct slow_leader *slow_leader;
    struct spares *spares;
    struct start_table *start_table;
    struct roles *roles;
    struct member_wait *member_wait;
    struct database_cache *database_cache;
    struct rights_watch *rights_watch;
    struct folder_claims *folder_claims;
    struct event_loop *event_loop;
    struct node_view *last_view; /* under the mutex; api.c */
    struct restart *restart;
    struct node_thread *thread;
};

/* The event loop's clock, in milliseconds. It stays the same during one loop iteration. */
static inline uint64_t node_now(const struct node *n)
{
    return uv_now(&n->loop);
}

/* Is the member shutting down for good, rather than restarting its libraft instance? */
static inline bool node_is_ending(const struct node *n)
{
    return n->stopping && !n->restarting;
}

/* If this member leads, send the status heartbeat at the next tick. */
static inline void node_request_heartbeat(struct node *n)
{
    n->heartbeat_due = true;
}

/* Is this member the leader, with an instance that is running and can still write its log? */
bool node_is_leader(const struct node *n);

/* Is this id in the configuration? */
bool node_knows(const struct node *n, raft_id id);

/* The leader's id, or 0 if none is known. Unless `address` is NULL, *address is set to a string that libraft owns. */
raft_id node_leader(const struct node *n, const char **address);

/* Is this member the leader, or has it heard from one lately? node_leader alone does not tell: a standby never forgets
 * a leader, however long it has been silent. */
bool node_is_led(const struct node *n);

/* How long a member has been silent, or -1 if that is not known. A leader expects to hear from everybody, so it counts
 * from its election. */
int64_t node_last_heard_ms(const struct node *n, const struct raft_server *server);

/* The member has started: let node_start return. */
void node_set_up(struct node *n);

/* Call once the log and app.db are known to belong together. Opens the page checksums and records this incarnation in
 * the `member` file. Nothing is written before that, so a data directory that is refused stays as it was. */
int node_accept(struct node *n, struct err *e);

/* Close a libuv handle, unless it is closing already. */
void node_close_handle(uv_handle_t *handle);

#endif
