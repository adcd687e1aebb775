#include "raft/membership/committed.h"

#include "raft/core/state.h"
#include "raft/storage/servers.h"
#include "raft/storage/snapshot.h"
#include "raft/storage/storage.h"

/* Reads the last configuration before this index. It is committed, because only one change is under way at a time. */
static bool read_before(struct node *n, raft_index index, struct raft_configuration *out)
{
    const struct raft_entry *entry;
    struct raft_snapshot *snapshot;

    while (--index > 0 && (entry = inside_entry(&n->raft, index)) != NULL) {
        if (entry->type == RAFT_CHANGE) {
            return servers_decode(entry->buf.base, entry->buf.len, out) == DUST_OK;
        }
    }

    /* The log has none, so it is the one in the Raft snapshot. */
    snapshot = storage_read_snapshot(n->storage);
    if (snapshot == NULL) {
        return false;
    }
    *out = snapshot->configuration;
    raft_configuration_init(&snapshot->configuration);
    snapshot_free(snapshot);
    return true;
}

bool committed_configuration(struct node *n, struct raft_configuration *out)
{
    raft_index index = n->raft.configuration_uncommitted_index;

    if (index <= n->raft.commit_index || !read_before(n, index, out)) {
        return false;
    }
    for (unsigned i = 0; i < out->n; i++) {
        if (out->servers[i].id == n->self.id) {
            return true;
        }
    }
    raft_configuration_close(out);
    return false;
}
