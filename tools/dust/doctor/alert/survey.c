#include "tools/dust/doctor/alert/survey.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "ext/sql/lock_host.h"
#include "ext/sql/report_host.h"
#include "raft/identity/start_record.h"
#include "tools/dust/cli/greeting.h"
#include "tools/dust/cli/ready.h"
#include "vfs/util/clock.h"

#define SILENT_MS 2500 /* less than the shortest lease of a lock */

enum { MEMBER_ID, MEMBER_ADDRESS, MEMBER_ROLE, MEMBER_STATE, MEMBER_IS_SELF, MEMBER_CONTACT_MS = 8, MEMBER_COLUMNS };
enum { LOCK_NAME, LOCK_MEMBER, LOCK_STATE = 4, LOCK_TOKEN, LOCK_SINCE };

struct tables {
    struct rows starts, status, members, locks;
};

static const struct cell *row_at(const struct rows *table, size_t i)
{
    return &table->cells[i * table->columns];
}

static const char *text_of(const struct cell *c)
{
    return c->type == CELL_TEXT ? c->text : "";
}

static bool has_text(const struct cell *c, const char *text)
{
    return strcmp(text_of(c), text) == 0;
}

static uint64_t number_of(const struct cell *c)
{
    return cell_get_int(c) > 0 ? (uint64_t)cell_get_int(c) : 0;
}

/* A row of dust_starts begins with the member. */
static const struct cell *field_of(const struct cell *start, enum start_field field)
{
    return &start[1 + field];
}

static const struct cell *member_row(const struct tables *t, uint64_t id)
{
    for (size_t i = 0; i < t->members.n; i++) {
        if (number_of(&row_at(&t->members, i)[MEMBER_ID]) == id) {
            return row_at(&t->members, i);
        }
    }
    return NULL;
}

/* ---- the members and their watchers ---- */

static const struct cell *watcher_row(const struct tables *t, uint64_t member)
{
    for (size_t i = 0; i < t->starts.n; i++) {
        const struct cell *start = row_at(&t->starts, i);

        if (number_of(start) == member && has_text(field_of(start, START_KIND), START_ALERT)) {
            return start;
        }
    }
    return NULL;
}

static void add_member(const struct tables *t, const struct cell *row, struct survey *out)
{
    struct known_member *m = &out->members.list[out->members.n++];
    const struct cell *start = watcher_row(t, number_of(&row[MEMBER_ID]));

    m->id = number_of(&row[MEMBER_ID]);
    m->is_voter = has_text(&row[MEMBER_ROLE], "voter");
    m->has_watcher = start != NULL && !has_text(field_of(start, START_STATE), START_STOPPED);
    snprintf(m->address, sizeof m->address, "%s", text_of(&row[MEMBER_ADDRESS]));
    if (number_of(&row[MEMBER_IS_SELF]) != 0) {
        out->members.self = m->id;
    } else if (start != NULL) {
        struct other_watcher *other = &out->others[out->n_others++];

        other->member = m->id;
        other->is_member_up = !has_text(&row[MEMBER_STATE], "down");
        other->is_running = m->has_watcher;
        notice_decode(text_of(field_of(start, START_STATUS)), &other->notice);
    }
}

/* ---- the locks ---- */

static enum run_state state_of(const struct cell *start)
{
    const struct cell *state = field_of(start, START_STATE);

    if (has_text(state, "running") || has_text(state, "starting") || has_text(state, "failing")) {
        return RUN_ACTIVE;
    }
    if (has_text(state, START_STOPPED)) {
        return RUN_STOPPED;
    }
    if (has_text(field_of(start, START_FAILURES), "") || has_text(field_of(start, START_PROBLEM), "")) {
        return RUN_OTHER;
    }
    return RUN_FAILED;
}

static void add_runs(const struct tables *t, struct seen_lock *lock)
{
    lock->n_runs = 0;
    for (size_t i = 0; i < t->starts.n && lock->n_runs < ROSTER_MAX; i++) {
        const struct cell *start = row_at(&t->starts, i), *member = member_row(t, number_of(start));
        bool is_of_lock =
            has_text(field_of(start, START_KIND), START_LOCK) && has_text(field_of(start, START_NAME), lock->name);

        if (is_of_lock && member != NULL) {
            bool is_late = number_of(&member[MEMBER_CONTACT_MS]) >= SILENT_MS;

            lock->runs[lock->n_runs++] = (struct seen_run){.member = number_of(start),
                .token = number_of(field_of(start, START_TOKEN)),
                .state = state_of(start),
                .is_silent =
                    has_text(&member[MEMBER_STATE], "down") || (is_late && number_of(&member[MEMBER_IS_SELF]) == 0)};
        }
    }
}

/* A lock without a record is a job's, a connection's or the webhook's, and no application's. */
static void add_lock(const struct tables *t, const struct cell *row, struct survey *out)
{
    struct seen_lock *lock = &out->locks[out->n_locks];
    struct tm since = {0};

    snprintf(lock->name, sizeof lock->name, "%s", text_of(&row[LOCK_NAME]));
    lock->member = number_of(&row[LOCK_MEMBER]);
    lock->token = number_of(&row[LOCK_TOKEN]);
    lock->since_s =
        strptime(text_of(&row[LOCK_SINCE]), "%Y-%m-%dT%H:%M:%SZ", &since) != NULL ? (uint64_t)timegm(&since) : 0;
    lock->is_orderly = has_text(&row[LOCK_STATE], "moving") || has_text(&row[LOCK_STATE], "paused");
    add_runs(t, lock);
    out->n_locks += lock->n_runs != 0;
}

/* ---- asking ---- */

static bool is_online(const struct rows *status)
{
    const struct cell *role = status_value(status, "role");

    return status_value(status, "failure")->type == CELL_NULL && !has_text(role, "recovering") &&
           !has_text(role, "failed") && !has_text(role, "stopped");
}

/* A member of version 0.8.0 refuses the call every time, and then its watcher works alone. Any other failure passes. */
static void fetch_starts(const char *path, struct rows *starts)
{
    for (int i = 0; i < 2 && !ready_fetch(path, STARTS_CALL, starts); i++) {
        rows_free(starts);
        *starts = (struct rows){.columns = STARTS_COLUMNS};
    }
}

/* The locks come last. One that is still held after its process was seen to be gone has then really outlived it. */
static void fetch_tables(const char *path, struct tables *t, struct survey *out)
{
    out->is_member_up = ready_fetch(path, "dust_status", &t->status) && is_online(&t->status);
    out->is_in_touch = out->is_member_up && number_of(status_value(&t->status, "leader_id")) != 0 &&
                       status_value(&t->status, "cut_off")->type == CELL_NULL;
    if (out->is_in_touch) {
        fetch_starts(path, &t->starts);
        out->is_in_touch = ready_fetch(path, "dust_members", &t->members) && ready_fetch(path, "dust_locks", &t->locks);
    }
}

void survey_member(const char *path, struct survey *out)
{
    struct tables t = {.starts = {.columns = STARTS_COLUMNS},
        .status = {.columns = 2},
        .members = {.columns = MEMBER_COLUMNS},
        .locks = {.columns = LOCKS_COLUMNS}};

    fetch_tables(path, &t, out);
    out->now_ms = clock_ms();
    out->wall_s = (uint64_t)time(NULL);
    out->members.n = out->n_others = out->n_locks = 0;
    for (size_t i = 0; out->is_in_touch && i < t.members.n && i < ROSTER_MAX; i++) {
        add_member(&t, row_at(&t.members, i), out);
    }
    for (size_t i = 0; out->is_in_touch && i < t.locks.n && i < LOCKS_MAX; i++) {
        add_lock(&t, row_at(&t.locks, i), out);
    }
    rows_free(&t.starts);
    rows_free(&t.status);
    rows_free(&t.members);
    rows_free(&t.locks);
}

/* A machine that refuses the connection is running, although its member is not. */
static enum reach reach_of(const char *text)
{
    struct address address;
    int fd;

    if (address_parse(text, &address, NULL) != DUST_OK) {
        return REACH_NOTHING;
    }
    fd = greeting_open_socket(&address, SOCK_STREAM, false);
    if (fd < 0) {
        return errno == ECONNREFUSED ? REACH_MACHINE : REACH_NOTHING;
    }
    close(fd);
    return greeting_listener_at(text) == LISTENER_MEMBER ? REACH_MEMBER : REACH_MACHINE;
}

void survey_addresses(const struct known_members *members, struct survey *out)
{
    for (unsigned i = 0; i < members->n; i++) {
        out->reach[i] = members->list[i].id != members->self ? reach_of(members->list[i].address) : REACH_NOTHING;
    }
}
