#include "tools/dust/http/sql/patience.h"

#include <poll.h>
#include <stdio.h>

#include "vfs/util/clock.h"

#define PAUSE_MAX_MS 100u
#define MEMBER_PAUSE_MS 1000

static bool has_time(const struct patience *p)
{
    return clock_ms() < atomic_load(p->deadline_ms) && (p->queued || !atomic_load(&p->server->stopping));
}

static bool is_failure_of_member(int code)
{
    return code == SQLITE_FULL || code == SQLITE_IOERR || code == SQLITE_READONLY || code == SQLITE_CANTOPEN ||
           code == SQLITE_NOMEM || code == SQLITE_CORRUPT;
}

int patience_lock_wait_ms(const struct patience *p)
{
    uint64_t deadline = atomic_load(p->deadline_ms), now = clock_ms();
    uint64_t left = deadline > now ? deadline - now : 1;

    return (int)(left < ELECTION_WAIT_MS ? left : ELECTION_WAIT_MS);
}

/* Decides whether a write that was rolled back runs again, and pauses first if it does. */
bool patience_retry(struct patience *p, int rc, char error[HTTP_ERROR_MAX])
{
    const struct http_database *d = session_served(p->session);
    int code = rc & 0xff;
    bool aborted = code == SQLITE_BUSY || code == SQLITE_INTERRUPT;

    if (http_database_is_gone(d->path, d->id)) {
        snprintf(error, HTTP_ERROR_MAX, HTTP_DATABASE_DROPPED);
        return false;
    }

    /* Only a queued request waits for a failing member to recover, because its client has had its answer. */
    if (!aborted && !(p->queued && is_failure_of_member(code))) {
        return false;
    }
    /* dust returns a plain SQLITE_BUSY only after it has waited for an election. */
    if (aborted && (!has_time(p) || (rc == SQLITE_BUSY && !p->queued)) && !member_has_leader(p->server, p->session)) {
        snprintf(error, HTTP_ERROR_MAX, NO_LEADER);
        return false;
    }
    if (!has_time(p)) {
        if (aborted && atomic_load(&p->server->stopping)) {
            snprintf(error, HTTP_ERROR_MAX, NOT_READY);
        }
        return false;
    }

    /* After an abort, the pause grows by a millisecond with each attempt. */
    poll(NULL, 0, aborted ? (int)p->attempts : MEMBER_PAUSE_MS);
    p->attempts += p->attempts < PAUSE_MAX_MS;
    return true;
}

/* Finds out whether a commit with an unknown outcome has taken effect, asking again while that is pending. */
enum outcome patience_outcome(struct patience *p)
{
    char id[TRANSACTION_ID_MAX];
    enum outcome outcome;

    session_discard(p->session); /* so that no other request finds this id */
    if (!member_unknown_id(p->session, id)) {
        return OUTCOME_UNKNOWN;
    }
    if (id[0] == '\0') {
        return OUTCOME_ABORTED; /* no id: it changed nothing, and what it read could not be confirmed */
    }
    while ((outcome = member_outcome(p->session)) == OUTCOME_PENDING && has_time(p)) {
        poll(NULL, 0, PAUSE_MAX_MS);
    }
    return outcome == OUTCOME_PENDING ? OUTCOME_UNKNOWN : outcome;
}
