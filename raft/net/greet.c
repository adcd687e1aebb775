/* Greeting peers, and opening what they have sealed: the channel (channel.h), put to use on the sockets of peer.c.
 *
 *   unknown ──ask──▶ asking ──welcome──▶ open ──a hello of another start──▶ asking
 *
 * While asking, a hello is sent again until there is an answer, and messages wait for it. A hello, or the answer to one,
 * that cannot be sent at once is sent before all else when the peer is writable. The hello of another start may be an old
 * one that somebody has recorded: then the peer that there is answers with the session that was known.
 *
 * What is sealed for a start that is over is lost; whoever sends it sends it again. */
#include <nanomsg/nn.h>
#include <string.h>

#include "raft/net/bundle.h"
#include "raft/net/peer_impl.h"

#define HELLO_AGAIN_MS 200

/* Without memory it is as if it had got lost. False: not writable. */
static bool send_greeting(struct peer *peer, bool hello)
{
    struct peers *p = peer->owner;
    uint8_t greeting[CHANNEL_GREETING_MAX];
    size_t len = hello ? channel_hello(p->channel, &peer->challenge, p->opt.address, greeting)
                       : channel_welcome(p->channel, &peer->theirs, greeting);
    void *msg = nn_allocmsg(len, 0);

    if (msg != NULL) {
        memcpy(msg, greeting, len);
        if (!peer_try_send(peer, msg, len)) {
            nn_freemsg(msg);
            return false;
        }
    }
    return true;
}

bool peer_send_greetings(struct peer *peer)
{
    if (peer->welcome_due && send_greeting(peer, false)) {
        peer->welcome_due = false;
    }
    if (peer->hello_due && !peer->welcome_due && send_greeting(peer, true)) {
        peer->hello_due = false;
    }
    return !peer->welcome_due && !peer->hello_due;
}

void peer_ask_session(struct peer *peer)
{
    uint64_t now = uv_now(peer->owner->loop);

    if (peer->asking && now - peer->asked_ms < HELLO_AGAIN_MS) {
        return;
    }
    if (!peer->asking) {
        challenge_make(&peer->challenge);
        peer->asking = true;
    }
    peer->asked_ms = now;
    peer->hello_due = true;
    if (!peer_send_greetings(peer)) {
        peer_wait_writable(peer);
    }
}

void peers_set_keys(struct peers *p, const struct keys *keys)
{
    channel_set_keys(p->channel, keys);
}

/* ---- receiving ---- */

/* A member with a host name may also be known by an address that the name stands for (peers_expand). Which peer that
 * is cannot be told, so all that have never been heard are asked whether their session still holds. */
static void ask_aliases(struct peers *p)
{
    for (struct peer *peer = p->first; peer != NULL; peer = peer->next) {
        if (peer->open && !peer->named && peer->heard_ms == 0) {
            peer_ask_session(peer);
        }
    }
}

static void hello_received(struct peers *p, const struct channel_received *r)
{
    struct peer *peer = peer_find_or_open(p, r->address);

    if (peer == NULL) {
        return;
    }
    peer->theirs = r->challenge;
    peer->welcome_due = true;
    if (!peer->open || memcmp(peer->session.b, r->from.b, sizeof r->from.b) != 0) {
        peer->open = false;
        peer->asked_ms = 0; /* what it was asked before its start it has not heard */
        peer_ask_session(peer);
        if (peer->named) {
            ask_aliases(p);
        }
    }
    if (!peer_send_greetings(peer)) {
        peer_wait_writable(peer);
    }
}

static void welcome_received(struct peers *p, const struct channel_received *r)
{
    struct peer *peer = p->first;

    while (peer != NULL && (!peer->asking || memcmp(peer->challenge.b, r->challenge.b, sizeof r->challenge.b) != 0)) {
        peer = peer->next;
    }
    if (peer != NULL) {
        peer->asking = peer->hello_due = peer->is_self = false;
        peer->session = r->from;
        peer->open = true;
        peer_flush(peer);
    }
}

/* Has a hello come back to its sender? Then the address to which it was sent is one of this member's own. */
static bool own_hello_received(struct peers *p, const struct challenge *challenge)
{
    for (struct peer *peer = p->first; peer != NULL; peer = peer->next) {
        if (peer->asking && memcmp(peer->challenge.b, challenge->b, sizeof challenge->b) == 0) {
            peer->is_self = true;
            return true;
        }
    }
    return false;
}

bool peers_is_self(const struct peers *p, const char *address)
{
    const struct peer *peer = peer_find(p, address);

    return peer != NULL && peer->is_self;
}

/* To whom it may concern, one by one. What is behind one that is cut short is lost. */
static void hand_on(struct peers *p, void (*to)(void *ctx, void *data, size_t len), void *body, size_t len)
{
    size_t at = 0, n;
    void *message;

    if (!bundle_is(body, len)) {
        to(p->opt.ctx, body, len);
        return;
    }
    while (!p->closing && (message = bundle_next(body, len, &at, &n)) != NULL) {
        to(p->opt.ctx, message, n);
    }
}

void peer_received(struct peers *p, void *msg, size_t len)
{
    struct channel_received r = {.len = 0};
    struct err e;
    int rv;

    rv = channel_open(p->channel, msg, len, &r, &e);
    if (rv != DUST_OK) {
        p->stats.dropped++;
        if (rv != DUST_EXISTS && !own_hello_received(p, &r.challenge)) {
            p->opt.refused(p->opt.ctx, &e);
        }
    } else if (r.kind == CHANNEL_MESSAGE) {
        hand_on(p, p->opt.recv, (void *)(uintptr_t)r.body, r.len);
    } else if (r.kind == CHANNEL_STALE) {
        p->stats.dropped++;
        hand_on(p, p->opt.stale, (void *)(uintptr_t)r.body, r.len);
    } else if (r.kind == CHANNEL_HELLO) {
        hello_received(p, &r);
    } else {
        welcome_received(p, &r);
    }
}
