#include "raft/replication/large_commit.h"

#define LARGE_CHUNKS 128U /* 64 MB; less takes a small part of any election timeout */
#define PATIENCE_MS 2U

void large_commit_applied(struct node *n, uint32_t chunk)
{
    if (chunk >= LARGE_CHUNKS) {
        uv_update_time(&n->loop);
        n->patient_until_ms = node_now(n) + (uint64_t)chunk * PATIENCE_MS;
    }
}

bool large_commit_excuses_silence(const struct node *n)
{
    const char *address = NULL;

    if (node_now(n) >= n->patient_until_ms) {
        return false;
    }
    return node_is_leader(n) ||
           (n->raft.state == RAFT_FOLLOWER && node_leader(n, &address) != 0 && peers_connected(n->peers, address));
}
