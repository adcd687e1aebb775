#include "tests/sim/churn.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ext/member/registry.h"
#include "raft/core/state.h"
#include "raft/health/spares.h"
#include "tests/sim/machine.h"
#include "tests/sim/sched.h"

#define SPARE_ADDRESSES 3

static bool is_taken(const char *address)
{
    for (unsigned i = 1; i <= n_machines; i++) {
        if (strcmp(machines[i].address, address) == 0) {
            return true;
        }
    }
    return false;
}

void churn_move(struct machine *m)
{
    char address[sizeof m->address];

    do {
        snprintf(address, sizeof address, "127.0.0.1:%u", 4001 + (unsigned)chance_below(n_machines + SPARE_ADDRESSES));
    } while (is_taken(address));
    say(1, "m%u moves from %s to %s", m->number, m->address, address);
    memcpy(m->address, address, sizeof address);
    m->moved = true;
    tally()->moves++;
}

unsigned long long churn_id_on_disk(struct machine *m)
{
    char path[FILES_PATH_MAX];
    const char *text, *line;
    size_t size;

    snprintf(path, sizeof path, "%s-dust/member", m->path);
    text = (const char *)files_content(m, path, &size);
    line = text != NULL ? memmem(text, size, "\nid=", 4) : NULL;
    return line != NULL ? strtoull(line + 4, NULL, 10) : 0;
}

static bool lists_all(const struct raft *r, bool all_voters)
{
    for (unsigned i = 1; i <= n_machines; i++) {
        const struct raft_server *s = inside_server(r, machines[i].id);

        if (s == NULL || strcmp(s->address, machines[i].address) != 0 || (all_voters && s->role != RAFT_VOTER)) {
            return false;
        }
    }
    return !all_voters || r->configuration.n == n_machines;
}

bool churn_settled(bool all_voters)
{
    bool has_spares = machines[n_machines].is_spare;

    for (unsigned i = 1; i <= n_machines; i++) {
        const struct machine *m = &machines[i];
        const struct raft *r = machine_leads(m) ? &registry_find(m->path, (int)strlen(m->path))->node->raft : NULL;

        if (r != NULL && r->configuration_uncommitted_index == 0 && lists_all(r, all_voters && !has_spares)) {
            return true;
        }
    }
    return false;
}

bool churn_can_lose_disk(void)
{
    for (unsigned i = 1; i <= n_machines; i++) {
        if (machines[i].wiped) {
            return false;
        }
    }
    return churn_settled(true);
}

static bool all_vote_or_are_spares(unsigned *voters, unsigned *promoted)
{
    *voters = *promoted = 0;
    for (unsigned i = 1; i <= n_machines; i++) {
        const struct node *n = registry_find(machines[i].path, (int)strlen(machines[i].path))->node;
        const struct raft_server *self = inside_server(&n->raft, n->self.id);

        if (self == NULL || (self->role != RAFT_VOTER && !spares_is_spare(n, self))) {
            return false;
        }
        *voters += self->role == RAFT_VOTER;
        *promoted += self->role == RAFT_VOTER && machines[i].is_spare;
    }
    return *voters == 3;
}

void churn_check_spares(void)
{
    uint64_t until = world.now_ns + 20 * S_NS;
    unsigned voters = 0, promoted = 0;

    while (machines[n_machines].is_spare && !all_vote_or_are_spares(&voters, &promoted)) {
        if (world.now_ns > until) {
            violation("the cluster does not have three voters, or has a member that is neither voter nor spare");
        }
        task_sleep(20 * MS_NS);
    }
    tally()->spares_promoted += promoted;
}
