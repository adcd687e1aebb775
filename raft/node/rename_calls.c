/*   catch up ──▶ look at the catalog ──▶ propose ──▶ wait for the entry ──▶ wait for the files
 *                                           ▲──it has not come──┘
 *
 * Failure cases
 *   - There is no majority: catching up fails, before anything is proposed.
 *   - An answer or the entry is lost: the same request is made again, which is safe (replication/renames.h).
 *   - This member gets the rename in a Raft snapshot: the name of one of the databases tells what has happened. */
#include "raft/node/rename_calls.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/databases/rename_check.h"
#include "raft/databases/requests.h"
#include "raft/identity/root.h"
#include "raft/node/node.h"
#include "raft/replication/name_records.h"
#include "raft/replication/renames.h"
#include "vfs/util/clock.h"
#include "vfs/util/off_stack.h"
#include "vfs/util/wall_clock.h"

#define ATTEMPT_MS 1200U

/* A call takes a copy to the event loop. */
struct plan {
    struct renaming renaming;
    raft_index absent_until; /* the log up to here does not have it */
    unsigned count;          /* of the databases that it was about then */
    uint64_t witness;        /* one of them */
    char witness_name[DATABASE_NAME_MAX + 1];
};

static struct envelope envelope_of(const struct plan *p, uint8_t body[RENAMING_SIZE_MAX])
{
    return (struct envelope){.kind = ENVELOPE_RENAME,
        .database = p->renaming.is_directory ? 0 : p->witness,
        .body = body,
        .len = renaming_write(&p->renaming, body)};
}

static struct plan plan_of(const struct call *call)
{
    struct plan p;

    memcpy(&p, call->bytes, sizeof p);
    return p;
}

static void answer_plan(struct call *call, const struct plan *p)
{
    struct plan *copy = malloc(sizeof *copy);

    if (copy != NULL) {
        *copy = *p;
    }
    call_answer(call, copy != NULL ? DUST_OK : DUST_NOMEM, NULL, 0, copy);
}

static int ask(struct node *n, job_fn run, const struct plan *p, struct call_result *result, struct err *e)
{
    return jobs_call_bytes(n, run, (uint64_t[CALL_ARGS]){0}, p, sizeof *p, ATTEMPT_MS, result, e);
}

/* ---- the plan ---- */

/* Checks that both names are valid, and that neither concerns the first database, which the catalog does not know
 * of. */
static int check_names(struct node *n, const struct rename_request *r, struct err *e)
{
    OFF_STACK(struct root, root, 1);
    int rv = root_load(n->db->path, root, e);

    if (rv != DUST_OK) {
        return rv;
    }
    if (strcmp(r->from, root->first) == 0 || name_is_below(root->first, r->from)) {
        return err_set(e, DUST_REFUSED,
            "%.200s is the member's first database, which holds its log and cannot be renamed. Copy it with VACUUM "
            "INTO instead",
            root->first);
    }
    if (names_collide(r->to, root->first)) {
        return err_set(e, DUST_EXISTS,
            "%.200s cannot be renamed to %.200s, because the member's first database is %.200s. Choose another name",
            r->from, r->to, root->first);
    }

    /* Either may be a directory. The leader checks the names that the databases get. */
    rv = database_name_check_path(r->from, strlen(r->from), e);
    return rv == DUST_OK ? database_name_check_path(r->to, strlen(r->to), e) : rv;
}

/* Completes the plan from the catalog, and checks that the rename is possible. It counts the databases that are
 * renamed, and picks one as the witness, whose name shows later whether the rename has happened. */
static void plan_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct plan p = plan_of(call);
    uint64_t wanted = p.witness;
    char name[DATABASE_NAME_MAX + 1];
    uint8_t body[RENAMING_SIZE_MAX];
    struct envelope v;
    struct err e;

    p.renaming.is_directory = catalog_named(n, p.renaming.from) == NULL;
    p.absent_until = catalog_position(n);
    for (unsigned i = 0; i < catalog_size(n); i++) {
        const struct catalog_row *row = catalog_at(n, i);

        if (row->dropped_at == 0 && renaming_apply(&p.renaming, row->listing.name, name)) {
            p.count++;
            if (wanted == 0 || wanted == row->listing.id) {
                p.witness = row->listing.id;
                memcpy(p.witness_name, row->listing.name, sizeof p.witness_name);
            }
        }
    }
    if (wanted != 0 && p.witness_name[0] == '\0') {
        call_answer(call, DUST_NOTFOUND, "the database has been dropped or renamed", 0, NULL);
        return;
    }

    /* A database whose new name would be too long was not counted. rename_check still needs its id. */
    p.witness = p.count == 0 && !p.renaming.is_directory ? catalog_named(n, p.renaming.from)->listing.id : p.witness;
    v = envelope_of(&p, body);
    if (rename_check(n, &v, &e) != DUST_OK) {
        call_answer(call, e.code, e.text, 0, NULL);
    } else {
        answer_plan(call, &p);
    }
}

/* Makes the plan for a request, with the help of the event loop. */
static int make_plan(struct node *n, const struct rename_request *r, struct plan *p, struct err *e)
{
    struct call_result result;
    int rv;

    memset(p, 0, sizeof *p);
    p->witness = r->id;
    p->renaming.time_us = wall_clock_us();
    snprintf(p->renaming.from, sizeof p->renaming.from, "%s", r->from);
    snprintf(p->renaming.to, sizeof p->renaming.to, "%s", r->to);
    rv = ask(n, plan_run, p, &result, e);
    if (rv == DUST_OK) {
        memcpy(p, result.data, sizeof *p);
        free(result.data);
    }
    return rv;
}

/* ---- the entry ---- */

/* Waits until this member has applied the rename. The answer's number is the count. DUST_AGAIN: it has not come. */
static void applied_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct plan p = plan_of(call);
    const struct catalog_row *row = catalog_find(n, p.witness);
    uint8_t body[RENAMING_SIZE_MAX];
    struct envelope v = envelope_of(&p, body);
    unsigned count = renames_count_of(n, &v);

    if (count != 0) {
        call_answer(call, DUST_OK, NULL, count, NULL);
    } else if (!renames_are_known_after(n, p.absent_until)) {
        /* A Raft snapshot has replaced the entries that could tell, so only the witness's name can. */
        bool has_new_name = row != NULL && renaming_apply(&p.renaming, p.witness_name, p.witness_name) &&
                            strcmp(row->listing.name, p.witness_name) == 0;

        call_answer(call, has_new_name ? DUST_OK : DUST_UNKNOWN, NULL, p.count, NULL);
    } else if (call_may_wait(n, call)) {
        call_park(n, call);
    } else {
        call_answer(call, DUST_AGAIN, NULL, 0, NULL);
    }
}

/* Proposes the rename until this member has applied it, the leader has refused it, or the time is up. */
static int commit(struct node *n, const struct rename_request *r, const struct plan *p, unsigned *count, struct err *e)
{
    const struct request_terms terms = {.token = r->token, .absent_until = p->absent_until};
    uint64_t until = clock_ms() + r->timeout_ms;
    uint8_t body[RENAMING_SIZE_MAX];
    struct envelope v = envelope_of(p, body);
    struct call_result result = {.num = 0};
    int rv;

    do {
        rv = requests_propose(n, &v, &terms, r->timeout_ms, e);
        if (rv == DUST_NOTFOUND || rv == DUST_EXISTS || rv == DUST_REFUSED || rv == DUST_VERSION || rv == DUST_BUSY ||
            rv == DUST_TOOBIG) {
            return rv; /* the leader does not have it in its log */
        }

        /* After any other result the entry may be in the log, even if the proposal seemed to fail. */
        rv = ask(n, applied_run, p, &result, e);
    } while (rv == DUST_AGAIN && clock_ms() < until);
    if (rv != DUST_OK) {
        return err_set(e, DUST_UNKNOWN,
            "the cluster has not confirmed in time that %s is renamed: see `dust databases` or the table "
            "dust_databases",
            r->from);
    }
    *count = (unsigned)result.num;
    return DUST_OK;
}

/* ---- the files ---- */

static bool is_target(const struct plan *p, const struct catalog_row *row)
{
    return p->renaming.is_directory ? name_is_below(row->listing.name, p->renaming.to) : row->listing.id == p->witness;
}

/* The files first leave their old path, and then arrive at the new one. */
static unsigned count_steps_left(const struct catalog_row *row)
{
    if (row->move == MOVE_IN_PLACE) {
        return 0;
    }
    if (row->move == MOVE_LEAVING) {
        return 2;
    }
    return 1;
}

static bool is_stuck(const struct catalog_row *row)
{
    if (row->move == MOVE_IN_PLACE) {
        return row->has_stand_in;
    }
    return row->failure != NULL;
}

static bool is_directory_pending(struct node *n, const struct plan *p)
{
    if (!p->renaming.is_directory) {
        return false;
    }
    return name_records_directory(n) != NULL || !name_records_are_saved(n);
}

static void answer_stuck(struct call *call, const struct catalog_row *row, unsigned steps_left)
{
    const char *why = "another file is in the way. Move that away";
    int code = DUST_BUSY;

    if (row->failure != NULL) {
        why = row->failure->text;
    }
    if (row->move == MOVE_IN_PLACE && steps_left == 0) {
        code = DUST_EXISTS;
    }
    call_answer(call, code, why, 0, NULL);
}

/* Waits until the files of the renamed databases are at their new paths. The answer's number is how many steps are left
 * until all files have arrived. */
static void arrived_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct plan p = plan_of(call);
    const struct catalog_row *stuck = NULL;
    unsigned steps_left = 0;

    if (is_directory_pending(n, &p)) {
        steps_left++;
    }
    for (unsigned i = 0; i < catalog_size(n); i++) {
        const struct catalog_row *row = catalog_at(n, i);

        if (row->dropped_at != 0 || !is_target(&p, row)) {
            continue;
        }
        steps_left += count_steps_left(row);
        if (is_stuck(row)) {
            stuck = row;
        }
    }
    if (steps_left != 0 && call_may_wait(n, call)) {
        call_park(n, call);
    } else if (stuck != NULL) {
        answer_stuck(call, stuck, steps_left);
    } else {
        call_answer(call, DUST_OK, NULL, steps_left, NULL);
    }
}

/* Waits until this member has moved the files. The wait goes on for as long as files arrive. */
static int await_files(struct node *n, const struct rename_request *r, const struct plan *p, struct err *e)
{
    uint64_t until = clock_ms() + r->timeout_ms, before = UINT64_MAX;
    struct call_result result;
    struct err why;
    int rv;

    do {
        rv = ask(n, arrived_run, p, &result, &why);
        if (rv == DUST_OK && result.num == 0) {
            return DUST_OK;
        }
        if (rv == DUST_OK && result.num < before) {
            before = result.num;
            until = clock_ms() + r->timeout_ms;
        }
    } while ((rv == DUST_OK || rv == DUST_BUSY) && clock_ms() < until);
    return err_set(e, DUST_BUSY, "%.150s is renamed to %.150s, but this member has not moved the files yet: %.250s",
        r->from, r->to, rv == DUST_OK ? "they are still in use" : why.text);
}

/* Renames a database, or a directory of them, on all members, and waits until the files here have followed. */
int node_rename_databases(struct node *n, const struct rename_request *request, unsigned *count, struct err *e)
{
    OFF_STACK(struct plan, p, 1);
    int rv = check_names(n, request, e);

    if (rv != DUST_OK) {
        return rv;
    }

    /* The plan is made from the catalog, so that has to be current. Without a majority this fails before anything is
     * proposed. */
    rv = node_catch_up(n, request->timeout_ms, e);
    if (rv != DUST_OK) {
        return rv;
    }
    rv = make_plan(n, request, p, e);
    if (rv != DUST_OK) {
        return rv;
    }
    rv = commit(n, request, p, count, e);
    return rv == DUST_OK ? await_files(n, request, p, e) : rv;
}
