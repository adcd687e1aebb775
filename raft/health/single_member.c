#include "raft/health/single_member.h"

#include <stdlib.h>

#include "raft/core/state.h"

#define RETRY_MS 1000u

struct single_member {
    uint64_t retry_ms; /* do not write the `member` file before this time */
};

struct single_member *single_member_new(void)
{
    return calloc(1, sizeof(struct single_member));
}

static void record(struct node *n, bool alone)
{
    struct member self = n->self;
    struct err e;

    self.state = alone ? MEMBER_ALONE : MEMBER_ORDINARY;
    if (member_save(n->db->dir, &self, &e) == DUST_OK) {
        n->self.state = self.state;
    } else {
        report_err(&n->db->report, &e);
        n->single_member->retry_ms = node_now(n) + RETRY_MS;
    }
}

void single_member_poll(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    bool alone = conf->n == 1 && conf->servers[0].id == n->self.id && n->raft.configuration_uncommitted_index == 0;
    bool outdated = alone ? !member_is_alone(&n->self) : n->self.state != MEMBER_ORDINARY;

    FOR_EACH_REPLICA (r, n) {
        atomic_store_explicit(&r->db->alone, alone, memory_order_relaxed);
    }
    if (outdated && n->state != NODE_FAILED && node_now(n) >= n->single_member->retry_ms) {
        record(n, alone);
    }
}
