#include "tools/dust/http/sql/member.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/common/statement.h"
#include "vfs/util/clock.h"

#define ANSWER_MAX TRANSACTION_ID_MAX
#define SEEN_LASTS_MS 100u
#define POLL_MS 20

/* Runs a query of one value, and copies the start of that, or "" for NULL. Returns false if the query fails. */
static bool ask(struct session *s, const char *sql, char answer[ANSWER_MAX])
{
    sqlite3_stmt *stmt = NULL;
    bool answered = statement_start(session_db(s), sql, NULL, &stmt) == SQLITE_ROW;

    snprintf(answer, ANSWER_MAX, "%s", answered ? column_text(stmt, 0) : "");
    sqlite3_finalize(stmt);
    return answered;
}

static bool is_recent(_Atomic uint64_t *when_ms, uint64_t ms)
{
    uint64_t when = atomic_load(when_ms);

    return when != 0 && clock_ms() - when < ms;
}

/* Asks the member whether it knows a leader, and if so notes that for other requests. */
static bool sees_leader(struct server *server, struct session *s)
{
    char leader[ANSWER_MAX];

    if (!ask(s, "SELECT dust_leader()", leader) || leader[0] == '\0') {
        return false;
    }
    atomic_store(&server->data.leader_seen_ms, clock_ms());
    atomic_store(&server->data.leader_missed_ms, 0);
    return true;
}

bool member_has_leader(struct server *server, struct session *s)
{
    if (sees_leader(server, s)) {
        return true;
    }
    atomic_store(&server->data.leader_missed_ms, clock_ms());
    return false;
}

bool member_lost_leader(struct server *server, struct session *s)
{
    return is_recent(&server->data.leader_missed_ms, ELECTION_WAIT_MS) && !member_has_leader(server, s);
}

/* Returns whether the member has a leader, polling for one for up to ELECTION_WAIT_MS. */
bool member_await_leader(struct server *server)
{
    uint64_t until = clock_ms() + ELECTION_WAIT_MS;
    char error[HTTP_ERROR_MAX];
    struct session *s;
    bool found = false;

    /* If another request has just seen a leader, this one needs no session to ask. */
    if (is_recent(&server->data.leader_seen_ms, SEEN_LASTS_MS)) {
        return true;
    }
    s = session_take_for_server(&server->first, SESSION_OWN, LEVEL_STALE, error);
    if (s != NULL && !member_lost_leader(server, s)) {
        while (!(found = sees_leader(server, s)) && clock_ms() < until && !atomic_load(&server->stopping)) {
            poll(NULL, 0, POLL_MS);
        }

        /* This last look also records the failure, so that the next requests do not wait again. */
        found = found || member_has_leader(server, s);
    }
    session_give(s);
    return found;
}

bool member_leads(struct session *s)
{
    char role[ANSWER_MAX];

    return ask(s, "SELECT dust_role()", role) && strcmp(role, "leader") == 0;
}

bool member_is_down(struct server *server, uint64_t id)
{
    char error[HTTP_ERROR_MAX], sql[80], state[ANSWER_MAX];
    struct session *s = session_take_for_server(&server->first, SESSION_OWN, LEVEL_STALE, error);
    bool is_down;

    snprintf(sql, sizeof sql, "SELECT state FROM temp.dust_members WHERE id = %lld", (long long)id);
    is_down = s != NULL && ask(s, sql, state) && strcmp(state, "down") == 0;
    session_give(s);
    return is_down;
}

uint64_t member_index(struct session *s)
{
    char index[ANSWER_MAX];

    return ask(s, "SELECT dust_index()", index) ? strtoull(index, NULL, 10) : 0;
}

bool member_unknown_id(struct session *s, char id[TRANSACTION_ID_MAX])
{
    return ask(s, "SELECT dust_status('connection_unknown')", id);
}

enum outcome member_outcome(struct session *s)
{
    static const char sql[] =
        "SELECT dust_outcome(dust_status('connection_unknown'), coalesce(dust_status('connection_unknown_after'), 0))";
    char answer[ANSWER_MAX];

    /* Without a majority the function can fail, which decides nothing. */
    if (!ask(s, sql, answer) || strcmp(answer, "pending") == 0) {
        return OUTCOME_PENDING;
    }
    if (strcmp(answer, "agreed") == 0) {
        return OUTCOME_COMMITTED;
    }
    return strcmp(answer, "void") == 0 ? OUTCOME_ABORTED : OUTCOME_UNKNOWN;
}
