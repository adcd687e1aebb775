#include "tools/dust/run/status_line.h"

#include <stdio.h>

#include "raft/util/address.h"
#include "tools/dust/host/member_state.h"
#include "tools/dust/host/service_manager.h"

#define LINE_SIZE (ADDRESS_TEXT_MAX + PROGRAM_TEXT_SIZE + 128)

/* Returns the address of the lock's holder. Asking the member takes time, so the answer lasts as long as the grant. */
static const char *address_of_holder(const char *first, const struct lock_row *row)
{
    static char address[ADDRESS_TEXT_MAX];
    static uint64_t token;

    if (token != row->token && member_state_address_of(first, row->member, address, sizeof address)) {
        token = row->token;
    }
    return token == row->token ? address : "an unknown address";
}

static void describe_waiting(const char *first, struct lock_claim *claim, const char *problem, char out[LINE_SIZE])
{
    const struct lock_row *row = claim->name != NULL ? lock_table_find(&claim->seen.table, claim->name) : NULL;

    if (row != NULL && row->member != claim->seen.member) {
        snprintf(out, LINE_SIZE, "Waiting. The application %s on member %llu at %s",
            row->state == LOCK_PAUSED ? "is paused" : "runs", (unsigned long long)row->member,
            address_of_holder(first, row));
    } else if (row != NULL && row->state == LOCK_PAUSED) {
        snprintf(out, LINE_SIZE, "The application is paused on this machine");
    } else if (problem[0] != '\0' && claim->token == 0) {
        snprintf(out, LINE_SIZE, "The application does not run. On this machine, %s", problem);
    } else {
        snprintf(out, LINE_SIZE, "Waiting to start the application");
    }
}

void status_line_update(const char *first, struct lock_claim *claim, enum program_state state, const char *problem)
{
    static const char *const lines[PROGRAM_STATES] = {[PROGRAM_GONE] = "",
        [PROGRAM_FINISHED] = "The application has ended on this machine",
        [PROGRAM_RUNNING] = "The application runs on this machine",
        [PROGRAM_STOPPING] = "The application is stopping on this machine",
        [PROGRAM_STARTING] = "The application is starting on this machine",
        [PROGRAM_PAUSED] = "The application is paused on this machine"};
    char line[LINE_SIZE];

    if (!service_manager_listens()) {
        return;
    }
    if (state == PROGRAM_WAITING) {
        describe_waiting(first, claim, problem, line);
    } else if (state == PROGRAM_FAILING) {
        snprintf(line, sizeof line, "The application runs on this machine, but is failing: %s", problem);
    } else {
        snprintf(line, sizeof line, "%s", lines[state]);
    }
    service_manager_set_status(line);
}
