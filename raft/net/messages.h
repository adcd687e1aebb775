/* messages - dust's own messages between members, as opposed to libraft's.
 *
 * On the wire they all have one shape, `struct note` (wire.h), with numbered slots. This file gives each message a
 * struct with named fields; messages.c is the only place that knows which slot holds which field. The two messages of a
 * snapshot transfer are in fetch.h.
 *
 * A slot that is zero is not sent, and a slot that the receiver does not know is ignored. So a message can gain a field
 * whose zero value means "as before" without breaking members of the previous release.
 *
 * Pure functions; any thread. Decoding checks nothing: the values come from another member, and the handler has to
 * validate them. Pointers in a decoded message lead into the note, and those in an encoded note into the message. */
#ifndef DUST_RAFT_NET_MESSAGES_H
#define DUST_RAFT_NET_MESSAGES_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/net/release.h"
#include "raft/net/wire.h"
#include "vfs/format/vid.h"

/* The values of note.kind. They are part of the wire format. */
enum rpc_kind {
    RPC_SUBMIT = 1,        /* member to leader: note.data is one log entry to propose */
    RPC_SUBMIT_REFUSED,    /* struct submit_refusal */
    RPC_LEASE_STATE,       /* struct lease_state */
    RPC_LEASE_REQUEST,     /* struct lease_request */
    RPC_JOIN,              /* struct join_request */
    RPC_JOIN_REPLY,        /* struct join_reply, or a status reply with an error */
    RPC_CHANGE,            /* struct change_request */
    RPC_CHANGE_REPLY,      /* a status reply */
    RPC_FETCH,             /* fetch.h */
    RPC_FETCH_REPLY,       /* fetch.h */
    RPC_READ_INDEX,        /* struct read_index_request */
    RPC_READ_INDEX_REPLY,  /* struct read_index_reply */
    RPC_REMOVED,           /* struct removal_notice */
    RPC_CONFIRM_LEADER,    /* struct confirmation */
    RPC_LEADER_CONFIRMED,  /* struct confirmation */
    RPC_CLONE_DETECTED,    /* struct clone_notice */
    RPC_LOCATE,            /* struct locate */
    RPC_PROBE_REPLY = 20,  /* probe.h */
    RPC_LEADER_STORED,     /* struct leader_stored */
    RPC_HTTP_URL,          /* only version 0.8.0 and earlier send it, and it is ignored */
    RPC_LOCK_ROUND,        /* struct lock_round */
    RPC_HEALTH,            /* health_line.h */
    RPC_CATALOG,           /* member to leader: note.data creates, drops or renames; gets RPC_CHANGE_REPLY */
    RPC_SCHEMA_WAIT,       /* member to leader: schema_wait_encode; gets RPC_CHANGE_REPLY */
    RPC_SHOWN,             /* struct shown */
    RPC_SHAPE = 29,        /* note.data is a shape (identity/shape.h) */
    RPC_READ_LEASE,        /* struct read_lease_report */
    RPC_READ_LEASE_ANSWER, /* struct read_lease_answer */
    RPC_RETIRE,            /* struct retire_notice */
    RPC_BARRIER,           /* to the leader: add an entry, beyond the index note.num[0] (health/erasure.c) */
    RPC_RIGHTS,            /* databases/rights_watch.c */
};

/* A reply that carries only a result code and, unless `text` is NULL, its message. The receiver finds them in note.req,
 * note.code and note_text(). */
struct note status_reply_encode(enum rpc_kind kind, uint64_t request, int code, const char *text);

/* ---- a recovered cluster (membership/retire.c) ---- */

/* To a member of the cluster that the sender's was recovered from. */
struct retire_notice {
    struct vid retired; /* the receiver's cluster */
    struct vid origin;  /* of the sender's cluster (vfs/format/lineage.h) */
    uint64_t called_as; /* the member that the receiver's message was for; 0: whoever is at that address */
};
struct note retire_notice_encode(const struct retire_notice *m);
struct retire_notice retire_notice_decode(const struct note *note);

/* ---- transactions (replication/submit.c) ---- */

/* The same message about this database. */
static inline struct note note_about(uint64_t database, struct note note)
{
    note.database = database;
    return note;
}

struct note submit_encode(const uint8_t *entry, uint32_t entry_len);

/* Leader to member: a submitted entry was not proposed. */
struct submit_refusal {
    uint64_t term;
    struct vid id;            /* of the refused transaction */
    struct vid last_proposed; /* the transaction that the leader would accept as a parent */
    bool leader_ready;        /* false: the sender accepts no transactions at all for now */
    uint64_t next_chunk;      /* the chunk of this transaction that the leader is waiting for; 0: none */
    uint64_t fenced_index;    /* the named lock that it was written under was lost by this index; 0: not so */
};
struct note submit_refusal_encode(const struct submit_refusal *m);
struct submit_refusal submit_refusal_decode(const struct note *note);

/* ---- early commit (replication/early_commit.c) ---- */

/* Leader to a voter: the log up to `index` is on the leader's disk, and the two of them are a majority. */
struct leader_stored {
    uint64_t term;
    uint64_t index;
};
struct note leader_stored_encode(const struct leader_stored *m);
struct leader_stored leader_stored_decode(const struct note *note);

/* ---- the write lease (lease/lease_member.c) ---- */

/* Leader to member, on every change and as the status heartbeat. Clocks are clock_boot_ms() values. */
struct lease_state {
    uint64_t term;
    uint64_t holder;            /* the member that has the lease; 0: none */
    uint64_t grant;             /* the number of the holder's grant */
    bool leader_ready;          /* the leader accepts transactions */
    bool revoked;               /* the leader wants the lease back */
    bool shared;                /* other members write too: the holder is to release the lease whenever it is idle */
    bool awaited;               /* a distant member waits: then even a busy holder does not wait for its commits */
    uint64_t newest_time_us;    /* the newest commit time that the leader knows (vfs/store/commit_time.h) */
    struct vid last_proposed;   /* the version that a new holder has to start from */
    uint64_t commit_index;      /* the leader's */
    uint64_t early_index;       /* a follower may have committed up to here; 0: no further than commit_index */
    uint64_t applied_index;     /* a majority has the leader's history up to here (membership/divergence.c) */
    struct vid applied_version; /* the version at that index */
    bool disputed;              /* a voter has another history, and no majority has decided yet */
    uint64_t member_clock_ms;   /* the receiver's clock, echoed from its last lease request */
    uint64_t leader_clock_ms;
    uint64_t majority_age_ms; /* at most this long ago, a majority was in the leader's term */
    const uint8_t *roster;    /* status heartbeats only (roster.h) */
    uint32_t roster_len;
    const uint8_t *releases; /* status heartbeats only: the members' releases (release.h) */
    uint32_t releases_len;
};
struct note lease_state_encode(const struct lease_state *m);
struct lease_state lease_state_decode(const struct note *note);

/* Member to leader, on every change and in answer to each lease state. */
struct lease_request {
    uint64_t term;
    uint64_t waiting_writers;   /* connections waiting for the write lock */
    uint64_t in_flight;         /* transactions submitted and not yet applied, plus one being written */
    uint64_t held_grant;        /* the grant that the member holds; 0: none */
    uint64_t released_grant;    /* the grant that it releases with this message; 0: none */
    uint64_t last_held_grant;   /* the last grant that it held, in any term */
    struct vid head;            /* its speculative head */
    uint64_t applied_index;     /* it has applied the log up to here; 0: not known */
    struct vid applied_version; /* the version at that index, for the divergence check */
    uint64_t member_clock_ms;
    uint64_t leader_clock_ms; /* echoed from the last lease state of this term; 0: none has arrived */
    uint64_t newest_time_us;  /* the newest commit time that the member knows */
    struct release release;   /* the member's own (membership/versions.c) */
    const uint8_t *releases;  /* optional: those of the other members (release.h) */
    uint32_t releases_len;
};
struct note lease_request_encode(const struct lease_request *m);
struct lease_request lease_request_decode(const struct note *note);

/* ---- named locks (lease/lock_renewal.c) ---- */

/* A renewal or a probe, to every member. The answer echoes it. */
struct lock_round {
    uint64_t token;
    bool is_probe, is_answer;
    uint64_t incarnation; /* of the member that asks */
    uint64_t sent_ms;     /* by its clock_boot_ms() */
    uint64_t silence_ms;  /* in an answer: for so long no renewal has come */
    uint64_t progress;    /* the highest that the sender knows */
};
struct note lock_round_encode(const struct lock_round *m);
struct lock_round lock_round_decode(const struct note *note);

/* ---- waiting for other members (databases/member_wait.h) ---- */

/* To a member: do you show this index? The member echoes it once it does. */
struct shown {
    uint64_t index;
    bool is_answer;
};
struct note shown_encode(const struct shown *m);
struct shown shown_decode(const struct note *note);

/* Member to leader: reply when the members show this index. shown_decode reads it too. */
struct note schema_wait_encode(uint64_t index);

/* ---- read leases (lease/read_lease_member.c) ---- */

/* Member to leader. */
struct read_lease_report {
    uint64_t term;
    uint64_t request;  /* for a lease; 0: none */
    uint64_t released; /* it ignores the answers to requests up to this one */
    uint64_t shown;
    bool is_held, wants;
    bool has_writers; /* they have waited for a tick, so a notice may have been lost */
};
struct note read_lease_report_encode(const struct read_lease_report *m);
struct read_lease_report read_lease_report_decode(const struct note *note);

/* Leader to member. */
struct read_lease_answer {
    uint64_t term;
    uint64_t request; /* 0: this is a notice that the other holders show what is committed up to `index` */
    uint64_t state;   /* enum read_lease_state: held, or the reason for a refusal */
    uint64_t index;   /* the member has to show this first */
};
struct note read_lease_answer_encode(const struct read_lease_answer *m);
struct read_lease_answer read_lease_answer_decode(const struct note *note);

/* ---- membership (membership/) ---- */

/* From a process that wants to join, to any member. */
struct join_request {
    uint64_t request;
    uint64_t incarnation; /* of the joining process (identity/starts.h) */
    bool standby;
    bool bootstrapping;  /* it has bootstrap_expect, and so may join a cluster that is still forming */
    uint64_t hops;       /* how often members have passed it on */
    const char *address; /* where the joining process listens; not NUL-terminated */
    uint32_t address_len;
    /* Optional: the name of the joining file, the DUST_DB patterns that chose it, its path below the member's root, and
     * the end of its whole path, each followed by a NUL. A release that does not know a text passes it on or ignores it. */
    const uint8_t *names;
    uint32_t names_len;
    struct release release; /* of the joining process (membership/versions.c) */
};
struct note join_request_encode(const struct join_request *m);
struct join_request join_request_decode(const struct note *note);

/* The same request with one more hop. Fields that this release does not know are kept. */
struct note join_request_relay(const struct note *note);

/* Leader to the joining process: it has been added. */
struct join_reply {
    uint64_t request;
    uint64_t member_id;
    uint64_t page_size;
    uint64_t commit_index;  /* the new member has caught up when it has applied this */
    const uint8_t *cluster; /* the cluster's id */
    uint32_t cluster_len;
    uint64_t inherited;    /* 1 + the enum member_role of the member that it replaces; 0: none */
    const uint8_t *rights; /* the first database's record (identity/shared_rights.h). Releases before 0.9.0 send none */
    uint32_t rights_len;
};
struct note join_reply_encode(const struct join_reply *m);
struct join_reply join_reply_decode(const struct note *note);

/* Member to leader: change the configuration, or transfer leadership. */
struct change_request {
    uint64_t request; /* 0 if `by_join` */
    uint64_t what;    /* enum node_change */
    uint64_t member_id;
    bool by_join;      /* a new member asks for its own promotion; no user asked for it */
    bool may_be_spare; /* with `by_join`: nobody has said that it must be a voter */
    uint64_t expected; /* with `by_join`: its bootstrap_expect, or 0 */
};
struct note change_request_encode(const struct change_request *m);
struct change_request change_request_decode(const struct note *note);

/* What the leader can tell a removed member about its log. Part of the wire format. */
enum removal_verdict {
    REMOVED_ASK,       /* send a read index request with your last entry that is not beyond `index` or `term` */
    REMOVED_COMMITTED, /* your log is committed up to `index` */
    REMOVED_UNKNOWN,   /* the leader has compacted that part of its log and cannot tell */
};

/* Leader to a former member that still sends messages. */
struct removal_notice {
    uint64_t verdict; /* enum removal_verdict */
    uint64_t index;
    uint64_t term; /* of the entry at `index`; 0: not known */
};
struct note removal_notice_encode(const struct removal_notice *m);
struct removal_notice removal_notice_decode(const struct note *note);

/* To a member that appears to be a clone: any incarnation of it but this one, or a later one, has to stop. */
struct clone_notice {
    uint64_t known_incarnation;
};
struct note clone_notice_encode(const struct clone_notice *m);
struct clone_notice clone_notice_decode(const struct note *note);

/* ---- linearizable reads (replication/read_index.c) ---- */

/* Member to leader: which index is committed? A member that may have been removed sends it, with an entry of its
 * log, to provoke a removal notice. */
struct read_index_request {
    uint64_t request;
    uint64_t last_index; /* an entry in the sender's log */
    uint64_t last_term;  /* that entry's term; 0: no entry is given */
    uint64_t term;       /* the sender's; 0: no reader waits for the answer */
};
struct note read_index_request_encode(const struct read_index_request *m);
struct read_index_request read_index_request_decode(const struct note *note);

struct read_index_reply {
    uint64_t request;
    int code;       /* DUST_OK, or DUST_AGAIN: ask again */
    uint64_t index; /* to be applied before the read */
};
struct note read_index_reply_encode(const struct read_index_reply *m);
struct read_index_reply read_index_reply_decode(const struct note *note);

/* RPC_CONFIRM_LEADER asks a voter whether it is still in the leader's term. RPC_LEADER_CONFIRMED echoes it as a yes. */
struct confirmation {
    uint64_t term;
    uint64_t round;
};
struct note confirmation_encode(enum rpc_kind kind, const struct confirmation *m);
struct confirmation confirmation_decode(const struct note *note);

/* ---- members that move (membership/move.c) ---- */

enum locate_step {
    LOCATE_ASK,       /* where are the members? */
    LOCATE_ANSWER,    /* at `addresses` */
    LOCATE_ANNOUNCE,  /* the sender is at the address in the header */
    LOCATE_CHALLENGE, /* the incarnation `rival` at `addresses` claims to be the receiver */
    LOCATE_ALIVE,     /* the challenge, sent back by a member that is still running */
};

/* The only message that may be addressed to whichever member listens (wire_head.to is 0). */
struct locate {
    uint64_t step;
    uint64_t rival;
    const char *addresses; /* separated by commas; not NUL-terminated */
    uint32_t addresses_len;
};
struct note locate_encode(const struct locate *m);
struct locate locate_decode(const struct note *note);

#endif
