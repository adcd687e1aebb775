/* dust ready. See ready.h.
 *
 * dust_status tells why a member is not ready, but it cannot show that one is: a member believes in its leader for an
 * election timeout after it has lost it, and `caught_up` stays 1 when the member falls behind again. So the member also
 * has to confirm a linearizable read, which takes one round of messages and writes nothing. */
#include "tools/dust/cli/ready.h"

#include <stdio.h>
#include <string.h>

#include "ext/sql/database_host.h"
#include "ext/sql/lock_host.h"
#include "ext/sql/program_host.h"
#include "tools/dust/cli/command.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/doctor/findings/silent_findings.h"
#include "vfs/ipc/attachment.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/clock.h"

#define READY_TIMEOUT_MS 900
#define REPLY_MS 100 /* of the time that is left, this much is for the reply to arrive */
#define SILENT "its host process does not answer"

/* Reads the answer to the last request. Its rows, if any, go to *rows. */
static int receive(struct link *link, struct rows *rows, uint64_t until, struct err *e)
{
    struct link_msg m;

    while (link_recv(link, &m, until) == DUST_OK) {
        if (m.type == LINK_REPLY && link_get_reply(&m, e)) {
            return e->code;
        }
        if (m.type != LINK_ROWS || rows == NULL || !rows_unpack(rows, m.body, m.len)) {
            break;
        }
    }
    return err_set(e, DUST_CLOSED, SILENT);
}

static int ask(
    struct link *link, uint8_t type, const struct pack *body, struct rows *rows, uint64_t until, struct err *e)
{
    link->number++;
    if (link_send(link, type, body->p, body->n, NULL, 0, until) != DUST_OK) {
        return err_set(e, DUST_CLOSED, SILENT);
    }
    return receive(link, rows, until, e);
}

const struct cell *status_value(const struct rows *status, const char *name)
{
    static const struct cell none = {.type = CELL_NULL};

    for (size_t i = 0; i < status->n; i++) {
        const struct cell *row = &status->cells[2 * i];

        if (row[0].type == CELL_TEXT && strcmp(row[0].text, name) == 0) {
            return &row[1];
        }
    }
    return &none;
}

/* Returns DUST_OK if the rows of dust_status show no reason why the member is not ready, and otherwise sets that
 * reason. */
static int judge(const struct rows *status, struct err *e)
{
    const struct cell *role = status_value(status, "role"), *failure = status_value(status, "failure");
    const struct cell *slow = status_value(status, "slow");
    const char *state = role->type == CELL_TEXT ? role->text : "stopped";

    if (strcmp(state, "failed") == 0) {
        return err_set(e, DUST_REFUSED, "it has failed: %s", failure->type == CELL_TEXT ? failure->text : "");
    }
    if (slow->type == CELL_TEXT) {
        return err_set(e, DUST_BUSY, "%s", slow->text);
    }
    if (strcmp(state, "recovering") == 0 || strcmp(state, "joining") == 0 || strcmp(state, "stopped") == 0) {
        return err_set(e, DUST_BUSY, "it is %s. `dust status` shows more", state);
    }
    if (cell_get_int(status_value(status, "leader_id")) == 0) {
        return err_set(
            e, DUST_NOLEADER, "it has no leader. Check that a majority of the voters is running and reachable");
    }
    return cell_get_int(status_value(status, "caught_up")) != 0 ? DUST_OK
                                                                : err_set(e, DUST_BUSY, "it has not caught up yet");
}

static int fetch_table(struct link *link, const char *table, struct rows *rows, uint64_t until, struct err *e)
{
    uint8_t bytes[32];
    struct pack body = {.p = bytes, .room = sizeof bytes};

    pack_uint(&body, CALL_TABLE, 1);
    pack_uint(&body, strlen(table), 1);
    pack_bytes(&body, table, strlen(table));
    pack_uint(&body, 0, 1);
    return ask(link, LINK_CALL, &body, rows, until, e);
}

static int check_status(struct link *link, uint64_t until, struct err *e)
{
    struct rows status = {.columns = 2};
    int rv = fetch_table(link, "dust_status", &status, until, e);

    if (rv == DUST_OK) {
        rv = judge(&status, e);
    }
    rows_free(&status);
    return rv;
}

static bool is_text(const struct cell *c, const char *text)
{
    return c->type == CELL_TEXT && strcmp(c->text, text) == 0;
}

/* Replaces the error if the member is cut off, because what it knows of another holder may then be out of date. */
static void explain_if_cut_off(struct link *link, const char *name, uint64_t until, struct err *e)
{
    struct rows status = {.columns = 2};
    struct err ignored;

    if (fetch_table(link, "dust_status", &status, until, &ignored) == DUST_OK &&
        status_value(&status, "cut_off")->type == CELL_TEXT) {
        err_set(e, DUST_BUSY, "it does not hold the lock %s, and %s", name, status_value(&status, "cut_off")->text);
    }
    rows_free(&status);
}

/* Checks that this member holds the lock, and that the lock is neither paused nor moving. The lock does not depend on a
 * leader, so an election does not take its holder out of a load balancer. */
static int check_lock(struct link *link, const char *name, uint64_t until, struct err *e)
{
    enum { NAME, MEMBER, IS_SELF = 3, STATE };
    struct rows locks = {.columns = LOCKS_COLUMNS};
    int rv = fetch_table(link, "dust_locks", &locks, until, e);
    const struct cell *row = NULL;

    for (size_t i = 0; rv == DUST_OK && i < locks.n; i++) {
        row = is_text(&locks.cells[i * LOCKS_COLUMNS + NAME], name) ? &locks.cells[i * LOCKS_COLUMNS] : row;
    }
    if (rv == DUST_OK && row == NULL) {
        rv = err_set(e, DUST_BUSY, "nobody holds the lock %s", name);
        explain_if_cut_off(link, name, until, e);
    } else if (rv == DUST_OK && cell_get_int(&row[IS_SELF]) == 0) {
        rv = err_set(e, DUST_BUSY, "member %lld holds the lock %s", (long long)cell_get_int(&row[MEMBER]), name);
        explain_if_cut_off(link, name, until, e);
    } else if (rv == DUST_OK && is_text(&row[STATE], "paused")) {
        rv = err_set(e, DUST_BUSY, "its program is paused, until `dust resume`");
    } else if (rv == DUST_OK && !is_text(&row[STATE], "held") && !is_text(&row[STATE], "connection")) {
        rv = err_set(e, DUST_BUSY, "its lock %s has expired or is moving", name);
    }
    rows_free(&locks);
    return rv;
}

/* Checks that the lock's program runs, if it has a health check or is failing. */
static int check_program(struct link *link, const char *name, uint64_t until, struct err *e)
{
    enum { NAME = 2, STATE, HAS_CHECK, PROBLEM = 7 };
    struct rows programs = {.columns = PROGRAMS_COLUMNS};
    int rv = fetch_table(link, "dust_programs", &programs, until, e);
    const struct cell *unhealthy = NULL;
    bool is_running = false;

    for (size_t i = 0; rv == DUST_OK && i < programs.n; i++) {
        const struct cell *row = &programs.cells[i * PROGRAMS_COLUMNS];

        if (is_text(&row[NAME], name) && row[STATE].type == CELL_TEXT) {
            is_running = is_running || is_text(&row[STATE], "running");
            if (cell_get_int(&row[HAS_CHECK]) != 0 || is_text(&row[STATE], "failing")) {
                unhealthy = row;
            }
        }
    }

    /* Several processes may report the same name, and one that runs is enough. */
    if (unhealthy != NULL && !is_running) {
        rv = err_set(e, DUST_BUSY, "its program is %s%s%s", unhealthy[STATE].text,
            unhealthy[PROBLEM].type == CELL_TEXT ? ": " : "",
            unhealthy[PROBLEM].type == CELL_TEXT ? unhealthy[PROBLEM].text : "");
    }
    rows_free(&programs);
    return rv;
}

/* Fails if all of the member's databases are blocked or have failed. A holder that can use any of its databases stays
 * ready, so that one bad file among many does not take it out of a load balancer. */
static int check_databases(struct link *link, uint64_t until, struct err *e)
{
    enum { NAME = 1, STATE = 3 };
    struct rows databases = {.columns = DATABASES_COLUMNS};
    struct err ignored;
    bool has_none = fetch_table(link, "dust_databases", &databases, until, &ignored) == DUST_OK && databases.n != 0;
    int rv = DUST_OK;

    for (size_t i = 0; has_none && i < databases.n; i++) {
        const struct cell *row = &databases.cells[i * DATABASES_COLUMNS];

        has_none = row[NAME].type == CELL_TEXT && (is_text(&row[STATE], "blocked") || is_text(&row[STATE], "failed"));
    }
    if (has_none) {
        rv = err_set(e, DUST_REFUSED, "the database %s %s, and the member can use no other. See `dust doctor`",
            databases.cells[NAME].text, is_text(&databases.cells[STATE], "blocked") ? "is blocked" : "has failed");
    }
    rows_free(&databases);
    return rv;
}

/* Has the host process confirm a linearizable read, which proves that the member has a leader and is up to date. */
static int confirm_read(struct link *link, uint64_t until, struct err *e)
{
    uint64_t now = clock_ms();
    uint64_t wait_ms = until > now + REPLY_MS ? until - now - REPLY_MS : 1;
    uint8_t bytes[12];
    struct pack body = {.p = bytes, .room = sizeof bytes};
    struct err why;

    pack_uint(&body, CONFIRM_BY_MAJORITY, 4);
    pack_uint(&body, 0, 4);
    pack_uint(&body, wait_ms < LINK_WAIT_MAX_MS ? wait_ms : LINK_WAIT_MAX_MS, 4);
    if (ask(link, LINK_CONFIRM, &body, NULL, until, &why) != DUST_OK) {
        return err_set(e, DUST_BUSY, "it is behind, or has lost its leader: %s", why.text);
    }
    return DUST_OK;
}

static int connect_to_host(struct link *link, const char *path, uint64_t until, struct err *e)
{
    char dir[REAL_PATH_SIZE + 8], first[REAL_PATH_SIZE];
    struct welcome welcome;
    int rv;

    data_dir(dir, sizeof dir, first_database_named(path, first));
    rv = link_connect(&link->fd, dir, e);
    if (rv == DUST_NOTFOUND) {
        return err_set(e, rv, "it is not running, or is still starting or joining");
    }
    return rv == DUST_OK ? attachment_hello(link, 0, 0, false, &welcome, until, e) : rv;
}

bool ready_fetch(const char *path, const char *table, struct rows *out)
{
    uint64_t until = clock_ms() + READY_TIMEOUT_MS;
    struct link link = {.fd = -1};
    struct err e;
    bool is_fetched =
        connect_to_host(&link, path, until, &e) == DUST_OK && fetch_table(&link, table, out, until, &e) == DUST_OK;

    link_close(&link);
    return is_fetched;
}

bool ready_was_removed(const char *path)
{
    struct rows status = {.columns = 2};
    bool was_removed = ready_fetch(path, "dust_status", &status) && cell_get_int(status_value(&status, "removed")) != 0;

    rows_free(&status);
    return was_removed;
}

int64_t ready_host_pid(const char *path)
{
    struct rows status = {.columns = 2};
    int64_t pid = ready_fetch(path, "dust_status", &status) ? cell_get_int(status_value(&status, "host_pid")) : 0;

    rows_free(&status);
    return pid;
}

/* Returns whether the member can serve or, with `lock`, whether it runs that lock's program. If not, `why` has the
 * reason. */
static bool probe(const char *path, const char *lock, int timeout_ms, char why[READY_TEXT_MAX])
{
    uint64_t until = clock_ms() + (uint64_t)timeout_ms;
    struct link link = {.fd = -1};
    struct err e;
    int rv = connect_to_host(&link, path, until, &e);

    if (rv == DUST_OK && lock != NULL) {
        rv = check_lock(&link, lock, until, &e);
        if (rv == DUST_OK) {
            rv = check_program(&link, lock, until, &e);
        }
        if (rv == DUST_OK) {
            rv = check_databases(&link, until, &e);
        }
    } else if (rv == DUST_OK) {
        rv = check_status(&link, until, &e);
        if (rv == DUST_OK) {
            rv = confirm_read(&link, until, &e);
        }
    }
    link_close(&link);
    snprintf(why, READY_TEXT_MAX, "%s", rv == DUST_OK ? "" : e.text);
    return rv == DUST_OK;
}

bool ready_probe(const char *path, int timeout_ms, char why[READY_TEXT_MAX])
{
    return probe(path, NULL, timeout_ms, why);
}

/* Runs `dust ready`: succeeds if the member can serve a linearizable read, and otherwise says why it cannot. */
int run_ready(struct request *r)
{
    const char *path = r->args[0];
    int timeout_ms = r->timeout_given ? r->timeout_ms : READY_TIMEOUT_MS;
    char why[READY_TEXT_MAX], named[REAL_PATH_SIZE], waiting[ERR_TEXT_MAX];

    /* Always status 1: Docker reserves others in a health check. */
    if (!is_member(database_named(path, named))) {
        return complain(EXIT_FAILED, "%s is not ready: it is not a member of a cluster", path);
    }
    if (silent_member_waits(first_database_named(path, named), waiting)) {
        return complain(EXIT_FAILED, "%s is not ready: it is %s", path, waiting);
    }
    if (!probe(path, r->lock, timeout_ms > 2 * REPLY_MS ? timeout_ms : 2 * REPLY_MS, why)) {
        return complain(EXIT_FAILED, "%s is not ready: %s", path, why);
    }
    return EXIT_OK;
}
