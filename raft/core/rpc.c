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

static void send_with_class(
    struct node *n, const char *address, raft_id to, const struct note *note, enum peer_class cls)
{
    struct wire_head h;
    size_t size;
    void *msg, *body;

    if (n->peers == NULL || n->stopping || n->self.refused || address == NULL || address[0] == '\0') {
        return;
    }
    n->events->before_rpc(n, to);
    rpc_header(n, to, &h);
    size = wire_note_size(&h, note);
    msg = peers_alloc(n->peers, size, &body);
    if (msg != NULL) {
        wire_note_put(&h, note, body);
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
