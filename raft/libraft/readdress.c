/* raft_remove proposes a copy of the current configuration without one server. So for the length of that call, the
 * current configuration is the wanted one with a placeholder at its end, and the placeholder is removed. It never
 * reaches the log or the network, and libraft reads no progress record for a server that it removes. */
#include "raft/libraft/readdress.h"

#define PLACEHOLDER_ID (~(raft_id)0)

/* Proposes the current configuration with new addresses, by having libraft remove a placeholder as described above. */
int readdress(struct raft *r, struct raft_change *req, const char *const addresses[], raft_change_cb cb)
{
    struct raft_configuration current = r->configuration, wanted;
    int rv = 0;

    raft_configuration_init(&wanted);
    for (unsigned i = 0; rv == 0 && i < current.n; i++) {
        rv = raft_configuration_add(&wanted, current.servers[i].id, addresses[i], current.servers[i].role);
    }
    if (rv == 0) {
        rv = raft_configuration_add(&wanted, PLACEHOLDER_ID, "placeholder", RAFT_SPARE);
    }
    if (rv == 0) {
        r->configuration = wanted;
        rv = raft_remove(r, req, PLACEHOLDER_ID, cb);
        if (r->configuration.n == current.n) { /* libraft has replaced, and freed, `wanted` */
            raft_configuration_close(&current);
            return rv;
        }
        r->configuration = current;
    }
    raft_configuration_close(&wanted);
    return rv;
}
