/* options - what a member is started with, and the changes to its cluster that it can be asked for. */
#ifndef DUST_RAFT_CORE_OPTIONS_H
#define DUST_RAFT_CORE_OPTIONS_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/identity/key.h"
#include "raft/identity/member.h"
#include "raft/util/address.h"

#define JOIN_DEFAULT_MS 15000u
#define JOIN_NO_LIMIT UINT32_MAX

enum node_mode {
    NODE_RESUME,    /* an existing member, whose identity is in `self` */
    NODE_BOOTSTRAP, /* the first member of a new cluster; `self` is filled in and the database is ready */
    NODE_JOIN,      /* a new member, which gets its identity from the cluster at `join` */
};

struct database;
struct node;

/* A member opens its added databases by itself, but their objects belong to whoever hands them to connections. */
struct database_hooks {
    void *ctx;

    /* Gives the object for the database at this path, whose data directory exists. In the thread pool. */
    int (*acquire)(void *ctx, const char *path, uint64_t id, struct database **out, struct err *e);

    /* These three run on the event loop thread. */
    void (*admit)(struct database *db, struct node *n); /* connections may use it from now on */
    bool (*is_used)(struct database *db);               /* by a connection of any process */
    bool (*retire)(struct database *db);                /* unless it is used: nobody gets it any more */

    /* In the thread pool. It is over for that database, although it may be used: nobody gets it any more. */
    void (*revoke)(struct database *db);

    /* The member is done with it. Any thread. */
    void (*release)(struct database *db);
};

struct node_options {
    enum node_mode mode;
    struct database_hooks hooks;
    struct member self;
    struct keys keys; /* the cluster's keys; with a local one, the member listens on loopback only */
    uint32_t election_ms;

    /* NODE_RESUME only. */
    struct vid checkpointed; /* the version that app.db was last brought to; all zeros: not known */
    bool refetch;            /* app.db is empty: fetch its pages (health/refetch.c). Needs join_stall_ms */
    bool taking_over;        /* from another process, in the background: do not wait for a host name in `bind` */

    enum { SALVAGE_NOT, SALVAGE_LISTS, SALVAGE_REPLAYS } salvage; /* for node/salvage.c: all of the log counts */

    /* NODE_JOIN only. */
    struct address join[16]; /* members to ask */
    unsigned n_join;
    const char *join_patterns; /* NULL, or the patterns that chose the file; borrowed until node_start returns */
    const char *join_name;     /* NULL, or the file's path below the member's root; likewise */
    char *
        first_name; /* unless NULL: gets the name that the joining file has to have instead, in DATABASE_NAME_MAX + 1 bytes */
    uint32_t join_timeout_ms;  /* how long to wait until it is added; in any mode, until its cluster has formed */
    uint32_t join_answered_ms; /* if longer: how long to wait instead, once a member has answered */
    uint32_t join_stall_ms;    /* after that, how long to wait without receiving any data */
    bool standby;              /* join as a standby, not as a voter */
    bool must_vote;            /* role=voter was given, so it does not join in the place of a spare */
    bool vote_later;           /* join as a voter, but do not ask for the promotion until the next start */
    /* Set to true once the member has asked to be a voter. The cluster may count on its vote from then on, so the
     * caller has to keep the data directory even if the join fails. */
    bool *counted_on;
    uint32_t bootstrap_expect; /* form a cluster of so many if there is none (membership/bootstrap.c); 0: only join */
    bool has_data;             /* with bootstrap_expect: the database is not empty */
    struct vid origin;         /* with has_data: where that comes from (vfs/format/lineage.h), or zeros */
    /* With bootstrap_expect: gets the member's addresses if it is to begin the cluster. The caller then stops the node,
     * and starts one with NODE_BOOTSTRAP without releasing the host lock. */
    struct member *founder;

    /* NODE_BOOTSTRAP only. */
    uint32_t n_pages; /* in the existing database, which gets the header marker */
    bool listens;     /* for calls of a former cluster, before it begins (membership/superseded.h) */
};

/* The values are part of the wire format (struct change_request). */
enum node_change {
    CHANGE_REMOVE,
    CHANGE_PROMOTE,
    CHANGE_DEMOTE,
    CHANGE_TRANSFER,
    CHANGE_CLOSE,  /* a single-member cluster is leaving: accept no more joins. DUST_EXISTS if a member has joined */
    CHANGE_SPARE,  /* make it a spare */
    CHANGE_DEPART, /* the member that asks is about to stop (health/departure.h) */
};

#endif
