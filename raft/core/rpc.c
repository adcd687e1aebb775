#include "raft/core/rpc.h"

#include <stdio.h>
#include <string.h>

#include "raft/core/state.h"

void rpc_header(const struct node *n, raft_id to, struct wire_head *h)
{
    memset(h, 0, sizeof *h);
    h->from = n->self.id;
    h->to = to;
    h->boot = n->boot;
    memcpy(h->cluster, n->self.cluster.b, sizeof h->cluster);
    snprintf(h->address, sizeof h->address, "%s", n->address);
}

/* Encodes the message into a buffer for the network. NULL: nothing is to be sent. */
static void *encode(struct node *n, const char *address, raft_id to, const struct note *note, size_t *size)
{
    struct wire_head h;
    void *msg, *body;

    if (n->peers == NULL || n->stopping || n->self.refused || address == NULL || address[0] == '\0') {
        return NULL;
    }
    rpc_header(n, to, &h);
    *size = wire_note_size(&h, note);
    msg = peers_alloc(n->peers, *size, &body);
    if (msg != NULL) {
        wire_note_put(&h, note, body);
    }
    return msg;
}

static void send_with_class(
    struct node *n, const char *address, raft_id to, const struct note *note, enum peer_class cls)
{
    size_t size = 0;
    void *msg = encode(n, address, to, note, &size);

    if (msg != NULL) {
        n->events->before_rpc(n, to);
        peers_send(n->peers, address, msg, size, cls, NULL, NULL);
    }
}

void rpc_send(struct node *n, const char *address, raft_id to, struct note note)
{
    send_with_class(n, address, to, &note, PEER_NORMAL);
}

void rpc_send_soon(struct node *n, const char *address, raft_id to, struct note note)
{
    send_with_class(n, address, to, &note, PEER_SOON);
}

void rpc_send_alone(struct node *n, const char *address, raft_id to, struct note note)
{
    size_t size = 0;
    void *msg = encode(n, address, to, &note, &size);

    if (msg != NULL) {
        peers_send(n->peers, address, msg, size, PEER_NORMAL, NULL, NULL);
    }
}

bool rpc_send_ahead(struct node *n, const char *address, raft_id to, struct note note)
{
    size_t size = 0;
    void *msg = n->peers != NULL && peers_congested(n->peers, address) ? encode(n, address, to, &note, &size) : NULL;

    return msg != NULL && peers_send_ahead(n->peers, address, msg, size);
}
