/* What the parts of peer.h share: peer.c, sockets and queues; greet.c, keys; watchdog.c; route.c and own_name.c, host
 * names. */
#ifndef DUST_RAFT_PEER_IMPL_H
#define DUST_RAFT_PEER_IMPL_H

#include "raft/identity/member.h"
#include "raft/net/channel.h"
#include "raft/net/peer.h"

struct message {
    struct message *next;
    void *msg;
    size_t len; /* with what sealing adds */
    bool sealed;
    uint64_t queued_ms;
    peer_sent_fn cb;
    void *arg;
};

struct queue {
    struct message *first, **tail;
};

struct peer {
    struct peer *next;
    struct peers *owner;
    char address[ADDRESS_TEXT_MAX];
    char target[ADDRESS_TEXT_MAX]; /* the numeric address that it is connected to; empty while a name has none */
    bool named;                    /* `address` has a host name */
    uint64_t attempt_ms;           /* of a name: since when there has been no connection to the target */
    uint64_t connect_errors;       /* of a name: nanomsg's count when the target was chosen */
    int socket, endpoint;
    uv_poll_t poll;
    bool polling;
    struct queue queue;
    size_t bytes;
    unsigned count;
    bool patient;            /* what is queued could be sent, and is patient */
    uint64_t used_ms;        /* when it was last sent to, or heard */
    uint64_t heard_ms;       /* 0: never */
    uint64_t moved_ms;       /* when it last took a message that had waited for the ones before */
    uint64_t sending_since_ms; /* when we began to send without having heard since; 0: we have heard */
    uint64_t drained_ms;     /* when a slow link would have carried what was sent; bypass.c */
    bool has_bypass;
    int bypass;              /* the socket of the second connection */
    uint64_t bypassed_ms;    /* when that was last used */
    bool open; /* `session` is known */
    struct session session;
    bool asking; /* `challenge` has no answer yet */
    struct challenge challenge, theirs;
    uint64_t asked_ms;
    bool is_self;                /* a hello that was sent there has come back */
    bool hello_due, welcome_due; /* to be sent; the latter in answer to `theirs` */
};

#define LISTENERS_MAX 8u

struct listener {
    struct address address;
    int endpoint;
};

struct peers {
    uv_loop_t *loop;
    struct peers_options opt;
    char bound[ADDRESS_TEXT_MAX];
    int socket;
    uv_poll_t poll;
    uv_timer_t timer;
    uint64_t watched_ms; /* when it last fired */
    uv_timer_t patience;    /* active if messages wait that are patient … */
    uint64_t patient_until; /* … and then it fires */
    struct peer *first;
    struct known_name *names;
    uv_timer_t lookups; /* polls for answers */
    /* If `bound` has a host name: */
    bool bound_to_name, warned_not_listening, warned_loopback;
    struct listener listeners[LISTENERS_MAX];
    unsigned n_listeners;
    struct peers_stats stats;
    struct channel *channel;
    unsigned handles; /* that are open */
    bool closing;
    void (*closed)(void *arg);
    void *closed_arg;
};

enum { LANE_ORDERED, LANE_BYPASS }; /* of the channel */

struct peer *peer_find(const struct peers *p, const char *address);
struct peer *peer_find_or_open(struct peers *p, const char *address);

/* True if nanomsg took it; else the caller still has it. */
bool peer_try_send(struct peer *peer, void *msg, size_t len);

/* Send what waits, as much as is taken now; the rest when the peer is writable. */
void peer_flush(struct peer *peer);
void peer_wait_writable(struct peer *peer);

/* Complete with this status what was queued up to then. */
void peer_drop_queued(struct peer *peer, int status, uint64_t older_than_ms);

/* ---- bypass.c ---- */

/* The first connection has taken so many bytes. */
void bypass_count_sent(struct peer *peer, size_t len);
bool peer_is_congested(const struct peer *peer);

/* For when the first connection is closed or replaced. */
void bypass_close(struct peer *peer);
void bypass_close_if_idle(struct peer *peer, uint64_t now);

/* ---- watchdog.c ---- */

/* Connect anew, and drop what is old, if that is due. `now`: the loop's time, in milliseconds. */
void peer_watch(struct peer *peer, uint64_t now);

/* ---- route.c ---- */

#define ROUTE_NO_LOOKUP 0u

/* What is known of this name. It is looked up unless that was done in the last `age_ms`. NULL: out of memory. */
struct name *route_name(struct peers *p, const char *address, unsigned age_ms);

/* For a peer with a name: keep the name fresh, and change the target if that is due. */
void route_peer(struct peer *peer);

/* For a peer with a name, whose connection is dead: connect to its next address. */
void route_reconnect(struct peer *peer);

/* Take the answers to lookups, and act on them. */
void route_tick(struct peers *p);

void route_free(struct peers *p);

/* ---- own_name.c ---- */

/* Listen on the name in opt.bind, and set `bound`. Fails as listen_bind does. */
int own_name_open(struct peers *p, struct err *e);

/* Listen on the addresses that the name has now. */
void own_name_tick(struct peers *p);

bool own_name_listens_on(const struct peers *p, const char *address);

/* Warn, once, if the name stands for loopback only and `target` is elsewhere. */
void own_name_check_reach(struct peers *p, const char *target);

/* ---- greet.c ---- */

/* Send greetings that are due. False: some still are, since the peer is not writable. */
bool peer_send_greetings(struct peer *peer);

/* Ask for its session, unless it was asked a moment ago. */
void peer_ask_session(struct peer *peer);

/* Something came. */
void peer_received(struct peers *p, void *msg, size_t len);

#endif
