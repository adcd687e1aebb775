#include "tools/dust/run/pause/other_voters.h"

#include <poll.h>
#include <stdio.h>

#include "tools/dust/cli/greeting.h"
#include "tools/dust/restore/port_keeper.h"
#include "vfs/util/clock.h"

#define START_MS 10000U /* the operator may have started all machines just now */
#define CALL_AGAIN_MS 250

static struct other_voters count(const struct outside_record *record)
{
    struct other_voters voters = {.n_all = record->n_other_voters};
    char list[PAUSE_TEXT_SIZE], *rest = list;

    snprintf(list, sizeof list, "%s", record->peers.others);
    for (unsigned i = 0; i < voters.n_all && rest != NULL; i++) {
        enum listener found = greeting_listener_at(strsep(&rest, ","));

        voters.n_running += found == LISTENER_MEMBER;
        voters.n_waiting += found == LISTENER_WAITING || found == LISTENER_RESUMING;
        voters.n_resuming += found == LISTENER_RESUMING;
    }
    return voters;
}

bool other_voters_call(const struct outside_record *record, enum resume_choice choice, struct other_voters *out)
{
    /* The cluster's data needs no majority of the former voters, because one of them may have begun a new cluster. */
    unsigned n_needed = choice == USE_CLUSTER ? 1 : record->majority;
    uint64_t until_ms = clock_ms() + START_MS;

    if (choice != USE_CLUSTER) {
        port_keeper_set_greeting(RESUMING_GREETING);
    }
    *out = count(record);
    while (out->n_running < n_needed && out->n_running + out->n_waiting < out->n_all && clock_ms() < until_ms) {
        poll(NULL, 0, CALL_AGAIN_MS);
        *out = count(record);
    }
    return out->n_running >= n_needed;
}

bool other_voters_all_wait(const struct other_voters *voters)
{
    return voters->n_waiting != 0 && voters->n_waiting == voters->n_all;
}
