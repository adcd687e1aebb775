#include "raft/cowsql/progress.h"

/* Hands the library a leader that is made up, and has it read the records through its public functions. The spare
 * records keep it within the array even if its own are larger. */
bool progress_layout_matches(void)
{
    struct raft_server servers[2] = {{.id = 1}, {.id = 2}};
    struct raft_progress records[8] = {
        {.last_send = PROGRESS_NEVER, .snapshot_last_send = PROGRESS_NEVER},
        {.catch_up = RAFT_CATCH_UP_ABORTED, .match_index = 41, .last_send = 50, .snapshot_last_send = 60},
    };
    struct raft leader = {.state = RAFT_LEADER,
        .configuration = {servers, 2},
        .leader_state.progress = records,
        .heartbeat_timeout = 7,
        .election_timeout = 1000};
    raft_index match = 0;
    int catch_up = 0;

    return raft_match_index(&leader, 2, &match) == 0 && match == 41 && raft_catch_up(&leader, 2, &catch_up) == 0 &&
           catch_up == RAFT_CATCH_UP_ABORTED && raft_timeout(&leader) == 60 + 7;
}

unsigned progress_position(const struct raft_configuration *configuration, raft_id id)
{
    unsigned i = 0;

    while (i < configuration->n && configuration->servers[i].id != id) {
        i++;
    }
    return i;
}

struct raft_progress *progress_of(const struct raft *r, raft_id id)
{
    unsigned i = progress_position(&r->configuration, id);

    return r->state == RAFT_LEADER && i < r->configuration.n ? &r->leader_state.progress[i] : NULL;
}

void progress_lost(struct raft_progress *p)
{
    if (p->state != PROGRESS_PROBING) {
        p->state = PROGRESS_PROBING;
        p->next_index = p->match_index + 1;
        p->snapshot_index = 0;
    }
}
