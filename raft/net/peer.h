/* peer - messages to and from other members: nanomsg sockets on a libuv loop.
 *
 * One PULL socket receives from everybody; one PUSH socket for each address sends. A message is handed to nanomsg at
 * once if it takes it, and queued otherwise. Nothing here is reliable: a message may be lost with its connection;
 * whoever sends it must be able to send it again. Messages to one peer arrive in order, save for what is lost. Small
 * ones that have waited travel together (bundle.h).
 *
 * Every message is sealed (channel.h). What is sent to a peer for the first time waits until it has been
 * greeted, as it waits for a connection.
 *
 * An address may have a host name (route.c, own_name.c).
 *
 * All calls on the loop's thread. */
#ifndef DUST_RAFT_PEER_H
#define DUST_RAFT_PEER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <uv.h>

#include "raft/identity/key.h"
#include "raft/net/lookup.h"
#include "vfs/util/err.h"
#include "vfs/util/report.h"

#define PEER_QUEUE_BYTES ((size_t)64 << 20) /* for one peer; what is over is dropped */
#define PEER_QUEUE_COUNT 65536u
#define PEER_SOON_MS 1u
#define PEER_PATIENT_MS 5u
#define PEER_PATIENT_BYTES ((size_t)256 << 10) /* no more than that is kept waiting */
#define PEER_QUEUE_MS 2000u     /* what could not be sent for so long is dropped */
#define PEER_WATCHDOG_MS 2000u  /* a peer that we send to and do not hear from, or have no connection to, is connected anew */
#define PEER_MESSAGE_MAX (64 << 20)
#define PEERS_MAX 64u           /* more than a cluster has members: then the one of no use for longest is forgotten */

struct peers;

struct peers_options {
    const char *bind;         /* host:port; port 0: any free one */
    /* If `bind` has a name: what it resolves to (own_name.h); read by peers_open only. NULL: it is looked up later. */
    const struct answer *bind_addresses;
    struct report *report;    /* for names that do not resolve; may be NULL */
    const char *address;      /* where others reach it; read when one is greeted */
    const struct keys *keys;  /* at least one; they outlive the peers */
    void (*recv)(void *ctx, void *data, size_t len);  /* data is valid during the call */
    void (*stale)(void *ctx, void *data, size_t len); /* a member's message for an earlier start of this one: greet it */
    void (*refused)(void *ctx, const struct err *why); /* a message that was not opened */
    void *ctx;
};

/* DUST_OK: it was handed on. DUST_AGAIN: dropped. DUST_CLOSED. May be called before peers_send returns. */
typedef void (*peer_sent_fn)(void *arg, int status);

enum peer_class {
    PEER_NORMAL,
    /* In order with normal ones, with the next of these, or after so many milliseconds; handed on at once, they say. */
    PEER_SOON,
    PEER_PATIENT
};

/* Listen. *out is set before that, for peers_has_socket. DUST_EXISTS: the address is in use. DUST_MISUSE, DUST_NOMEM. On
 * failure nothing is left behind, and *out is NULL. */
int peers_open(struct peers **out, uv_loop_t *loop, const struct peers_options *opt, struct err *e);

/* Where it listens, with the port that was found. A host name stays a name. */
const char *peers_bound_address(const struct peers *p);

/* Memory for a message of len bytes, which are to be put at *body. NULL: there is none. */
void *peers_alloc(struct peers *p, size_t len, void **body);

/* Send a message made by peers_alloc with this len; it becomes ours. cb may be NULL; it is called exactly once. */
void peers_send(struct peers *p, const char *address, void *msg, size_t len, enum peer_class cls, peer_sent_fn cb,
    void *arg);

/* Has so much been sent to it lately that, on a slow link, another message would have to wait (bypass.c)? */
bool peers_congested(const struct peers *p, const char *address);

/* Send a small message made by peers_alloc past what is waiting for a congested peer. False: it was dropped. */
bool peers_send_ahead(struct peers *p, const char *address, void *msg, size_t len);

/* The numeric addresses that `address` stands for at present, at most `max`, in a stable order; itself if it is numeric.
 * Returns their number, which is 0 while a name does not resolve. Starts or refreshes a lookup, and never blocks. */
unsigned peers_expand(struct peers *p, const char *address, struct address *out, unsigned max);

/* Is `address` a name that was looked up, and stands for no usable address at present?
 * Then *why names it and gives the reason. */
bool peers_unresolved(const struct peers *p, const char *address, struct err *why);

/* The peer at this address does not know yet that this is a new start: tell it. */
void peers_greet(struct peers *p, const char *address);

/* Go on with other keys. */
void peers_set_keys(struct peers *p, const struct keys *keys);

/* Has a greeting shown that this address leads to this member itself? */
bool peers_is_self(const struct peers *p, const char *address);

/* A message from this peer was accepted. */
void peers_heard(struct peers *p, const char *address);

/* Milliseconds since a message from it was last accepted; -1: never. */
int64_t peers_last_heard_ms(struct peers *p, const char *address);

/* Is there a connection to it, for what is sent? A peer that nothing was sent to yet counts as connected. */
bool peers_connected(const struct peers *p, const char *address);

struct peers_stats {
    uint64_t messages_in, messages_out, bytes_in, bytes_out, dropped;
};
void peers_stats(const struct peers *p, struct peers_stats *out);

/* Is this descriptor of a socket of ours: one that listens at our address, or is connected from it or to a peer? For a
 * forked child, in which nothing else can be asked. */
bool peers_has_socket(const struct peers *p, int fd);

/* Complete what is queued with DUST_CLOSED, close all, then cb(arg); p is freed. */
void peers_close(struct peers *p, void (*cb)(void *arg), void *arg);

#endif
