/* Connections to peers that are dead without nanomsg knowing, and messages that have waited too long.
 *
 * There is no keepalive, and TCP backs off after a partition; and a peer that returns should not find a queue of stale
 * heartbeats. */
#include <nanomsg/nn.h>

#include "raft/net/listen.h"
#include "raft/net/peer_impl.h"
#include "raft/net/socket.h"

static void reconnect(struct peer *peer)
{
    char url[LISTEN_URL_MAX];

    if (peer->named) {
        route_reconnect(peer);
        return;
    }
    bypass_close(peer);
    listen_url(peer->address, url);
    if (peer->endpoint >= 0) {
        nn_shutdown(peer->socket, peer->endpoint);
    }
    peer->endpoint = nn_connect(peer->socket, url);
    peer_drop_queued(peer, DUST_AGAIN, UINT64_MAX);
}

/* What is large takes its time on a slow network, and what is behind it waits: nothing is wrong while that moves. */
static bool moves(const struct peer *peer, uint64_t now)
{
    return peer->moved_ms != 0 && now - peer->moved_ms < PEER_WATCHDOG_MS;
}

/* Has it to be connected anew? Without an endpoint (nn_connect has failed) nothing leaves, whatever is heard from
 * there. And nanomsg may believe in a connection that it has closed itself, for ever: one that broke just after the
 * greeting, as those of a process do that stood still and then began anew. */
static bool is_dead(const struct peer *peer, uint64_t now)
{
    if (peer->endpoint < 0) {
        return peer->target[0] != '\0';
    }
    if (moves(peer, now)) {
        return false;
    }
    if (peer->sending_since_ms != 0 && now - peer->sending_since_ms >= PEER_WATCHDOG_MS) {
        return true;
    }
    return peer->queue.first != NULL && now - peer->queue.first->queued_ms >= PEER_WATCHDOG_MS &&
           !socket_leads_to(peer->target);
}

/* An address that a name stood for in a join is never heard from, because the member there gives its name. Nor is a
 * follower that was only greeted. Neither needs a new connection every few seconds. */
static bool is_abandoned(const struct peer *peer, uint64_t now)
{
    return peer->owner->names != NULL && now - peer->used_ms >= PEER_WATCHDOG_MS;
}

void peer_watch(struct peer *peer, uint64_t now)
{
    if (is_dead(peer, now)) {
        peer->sending_since_ms = is_abandoned(peer, now) ? 0 : now;
        reconnect(peer);
    }
    bypass_close_if_idle(peer, now);
    if (now > PEER_QUEUE_MS && !moves(peer, now) && !peer_is_congested(peer)) {
        peer_drop_queued(peer, DUST_AGAIN, now - PEER_QUEUE_MS);
    }
}
