/* A second connection to a peer, for the few small messages that must not wait behind a large transaction.
 *
 * On a slow link, the queue and the kernel's buffer hold several seconds of data. nanomsg does not tell how much, so each peer
 * has an estimate: the time by which a slow link would have carried all that was sent. The receiver needs nothing for this,
 * because its one socket takes turns among the connections. So it works with every release.
 *
 *   closed ──a message, while the peer is congested──▶ connecting ──▶ open ──no message for IDLE_MS──▶ closed
 *
 * Invariants
 *   - Nothing is queued here. A message is taken at once or not at all.
 *   - A peer stays congested only while the first connection takes data, and for BACKLOG_MAX_MS after that.
 *
 * Failure cases
 *   - Only the first connection is dead: the answers to what is sent here hide that from the watchdog, until the peer no longer
 *     counts as congested.
 *   - Only this connection is dead: what matters is sent on the first one too.
 *   - The watchdog or a new address replaces the first connection: this one is closed, and the estimate starts again. */
#include <nanomsg/nn.h>
#include <nanomsg/pipeline.h>
#include <nanomsg/tcp.h>

#include "raft/net/listen.h"
#include "raft/net/peer_impl.h"

#define SLOW_LINK_BYTES_PER_MS 128U
#define CONGESTED_MS 250U
#define BACKLOG_MAX_MS 15000U
#define IDLE_MS 10000U

void bypass_count_sent(struct peer *peer, size_t len)
{
    uint64_t now = uv_now(peer->owner->loop), backlog_ms = peer->drained_ms > now ? peer->drained_ms - now : 0;

    backlog_ms += len / SLOW_LINK_BYTES_PER_MS;
    peer->drained_ms = now + (backlog_ms < BACKLOG_MAX_MS ? backlog_ms : BACKLOG_MAX_MS);
}

bool peer_is_congested(const struct peer *peer)
{
    return peer != NULL && peer->drained_ms > uv_now(peer->owner->loop) + CONGESTED_MS;
}

bool peers_congested(const struct peers *p, const char *address)
{
    return peer_is_congested(peer_find(p, address));
}

void bypass_close(struct peer *peer)
{
    if (peer->has_bypass) {
        nn_close(peer->bypass);
    }
    peer->has_bypass = false;
    peer->drained_ms = 0;
}

void bypass_close_if_idle(struct peer *peer, uint64_t now)
{
    if (peer->has_bypass && !peer_is_congested(peer) && now - peer->bypassed_ms >= IDLE_MS) {
        bypass_close(peer);
    }
}

/* Creates the socket of the second connection, which nanomsg then connects in the background. */
static bool open_bypass(struct peer *peer)
{
    int on = 1, v4_only = peer->target[0] != '[';
    char url[LISTEN_URL_MAX];

    peer->bypass = nn_socket(AF_SP, NN_PUSH);
    if (peer->bypass < 0) {
        return false;
    }
    nn_setsockopt(peer->bypass, NN_TCP, NN_TCP_NODELAY, &on, sizeof on);
    nn_setsockopt(peer->bypass, NN_SOL_SOCKET, NN_IPV4ONLY, &v4_only, sizeof v4_only);
    listen_url(peer->target, url);
    if (nn_connect(peer->bypass, url) < 0) {
        nn_close(peer->bypass);
        return false;
    }
    peer->has_bypass = true;
    return true;
}

/* Encrypts the message and sends it on the second connection, if that takes it at once. After a failure the caller
 * still owns the message. */
static bool try_send(struct peer *peer, void *msg, size_t len)
{
    struct peers *p = peer->owner;

    /* This connection uses the session of the first one, so that has to be open. */
    if (p->closing || !peer->open) {
        return false;
    }
    if (!peer->has_bypass && !open_bypass(peer)) {
        return false;
    }
    peer->bypassed_ms = uv_now(p->loop);
    channel_seal(p->channel, &peer->session, LANE_BYPASS, msg, len);
    len += CHANNEL_HEAD + CHANNEL_TAIL;
    if (nn_send(peer->bypass, &msg, NN_MSG, NN_DONTWAIT) < 0) {
        return false;
    }
    p->stats.messages_out++;
    p->stats.bytes_out += len;
    return true;
}

bool peers_send_ahead(struct peers *p, const char *address, void *msg, size_t len)
{
    struct peer *peer = peer_find(p, address);

    if (peer_is_congested(peer) && try_send(peer, msg, len)) {
        return true;
    }
    nn_freemsg(msg);
    return false;
}
