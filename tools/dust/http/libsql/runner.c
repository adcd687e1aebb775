#include "tools/dust/http/libsql/runner.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "tools/dust/http/libsql/dialect.h"
#include "vfs/util/clock.h"

#define KEPT_ERROR_BYTES_MAX ((size_t)16 << 20)
#define LOOK_MS 250U /* how often a long pipeline looks whether it is still wanted */

/* A place in the pipeline, between two statements. */
struct place {
    size_t request, step;
    bool is_open;              /* the request's result has been begun */
    struct script script;      /* of a sequence */
    size_t n_run, n_committed; /* statements of that sequence; the second up to its last commit */
    struct output_place request_start, out;
    struct stream_state state;
};

struct runner {
    struct execution *x;
    struct run_options *options;
    struct place at, settled;
    bool has_settled; /* otherwise the transaction is inherited */
    bool has_gone_back;
    bool begin_has_failed;
    _Atomic uint64_t deadline_ms;
    uint64_t next_look_ms;
    size_t kept_error_bytes;
};

enum verdict { SUCCEEDED, FAILED, GONE_BACK };

/* ---- places ---- */

static struct place present_place(const struct runner *r)
{
    struct place place = r->at;

    place.out = r->x->answer.out.at;
    place.state = r->x->stream->state;
    return place;
}

static enum verdict go_back(struct runner *r, const struct place *place)
{
    r->at = *place;
    r->x->stream->state = place->state;
    answer_cut(&r->x->answer, place->out);
    r->has_gone_back = true;
    return GONE_BACK;
}

static void renew_patience(struct runner *r)
{
    atomic_store(&r->deadline_ms, clock_ms() + PATIENCE_MS);
    r->x->patience.attempts = 0;
}

/* With no transaction open, everything so far is final, and a retry comes back to this place. */
static void settle(struct runner *r)
{
    if (!r->has_gone_back) {
        renew_patience(r);
    }
    r->has_gone_back = false;
    r->settled = present_place(r);
    r->has_settled = true;
    held_renew(r->x->held);
}

/* ---- a lost transaction ---- */

static bool is_autocommit(const struct runner *r)
{
    const struct stream_state *s = &r->x->stream->state;

    /* A client that is told so would not send the ROLLBACK that ends a lost transaction. */
    return !execution_is_in_transaction(r->x) && (s->loss == LOSS_NONE || s->loss_is_known);
}

static void lose(struct runner *r, enum loss loss, const char *sql)
{
    struct stream_state *s = &r->x->stream->state;

    s->loss = loss;
    s->loss_is_known = sql_kind(sql) == SQL_END;
}

/* Answers a ROLLBACK for which there is nothing left to do. */
static enum verdict pass_rollback(struct runner *r, struct script *script, const struct step *step)
{
    script->sql = sql_next_statement(script->sql);
    if (step != NULL) {
        answer_begin_rows(&r->x->answer, r->at.step, NULL);
        answer_end_rows(&r->x->answer, 0, NULL);
    }
    r->x->stream->state.loss = LOSS_NONE;
    return SUCCEEDED;
}

/* Returns false, with the failure, if the statement must not run. */
static bool may_run(struct runner *r, const char *sql)
{
    struct stream_state *s = &r->x->stream->state;
    enum loss loss = s->loss;

    if (r->options->refusal.code != NULL) {
        r->x->failure = r->options->refusal;
        s->loss_is_known = s->loss_is_known || sql_kind(sql) == SQL_END;
        return false;
    }
    if (loss == LOSS_NONE || s->loss_is_known || sql_kind(sql) == SQL_BEGIN) {
        s->loss = LOSS_NONE;
        return true;
    }
    lose(r, loss, sql);
    return failure_of_loss(&r->x->failure, loss);
}

/* ---- a statement that fails ---- */

static enum interruption interruption_of(const struct execution *x)
{
    return (x->failure.rc & 0xff) == SQLITE_INTERRUPT ? session_interruption(x->session) : INTERRUPTION_NONE;
}

/* Decides whether the statement is not at fault: a lock was busy, or dust has aborted the transaction. */
static bool has_aborted(const struct execution *x)
{
    int code = x->failure.rc & 0xff;

    return code == SQLITE_BUSY || (code == SQLITE_INTERRUPT && interruption_of(x) == INTERRUPTION_NONE);
}

static bool is_patient(struct runner *r)
{
    struct failure *f = &r->x->failure;

    /* patience_retry names the cause if that is not the transaction's own. */
    char cause[HTTP_ERROR_MAX] = "";

    if (patience_retry(&r->x->patience, f->rc, cause)) {
        return true;
    }
    if (cause[0] != '\0') {
        failure_set(
            f, CODE_UNAVAILABLE, "%s, so the statement has had no effect. Retry later, or on another member", cause);
    } else if (f->rc == SQLITE_INTERRUPT) {
        failure_of_loss(f, LOSS_ABORTED);
    }
    return false;
}

/* Returns the place from which an aborted statement runs again, or NULL after a rollback if it does not. */
static const struct place *place_to_retry(struct runner *r, const struct place *before, const char *sql)
{
    struct execution *x = r->x;
    bool only_waits = x->failure.rc == SQLITE_BUSY && execution_is_in_transaction(x) && sql_kind(sql) != SQL_END;

    if (r->has_settled) {
        execution_roll_back(x);
        return !execution_is_in_transaction(x) && is_patient(r) ? &r->settled : NULL;
    }
    if (only_waits && is_patient(r)) {
        return before;
    }
    if (!only_waits) {
        failure_of_loss(&x->failure, LOSS_ABORTED);
    }
    execution_roll_back(x);
    return NULL;
}

/* Fails this statement, and all after it. */
static void abandon(struct runner *r)
{
    execution_roll_back(r->x);
    failure_set(&r->x->failure, CODE_UNAVAILABLE,
        "the member is stopping, or the client has gone, so the statement has had no effect. Retry on another member");
    r->options->refusal = r->x->failure;
}

static void note_interruption(struct runner *r)
{
    struct execution *x = r->x;
    enum interruption why = interruption_of(x);

    if (why == INTERRUPTION_TIMEOUT) {
        failure_set(&x->failure, "SQLITE_INTERRUPT",
            "the statement ran for longer than the limit of %llu ms. Do less at a time, or raise "
            "--http-statement-timeout",
            (unsigned long long)x->request->server->options.statement_ms);
    } else if (why != INTERRUPTION_NONE) {
        abandon(r);
    }
}

/* The watchdog notices this only during a statement that is slow by itself. */
static bool is_unwanted(struct runner *r)
{
    struct pollfd client = {.fd = r->x->request->socket, .events = POLLRDHUP};
    uint64_t now_ms = clock_ms();

    if (now_ms < r->next_look_ms) {
        return false;
    }
    r->next_look_ms = now_ms + LOOK_MS;
    return atomic_load(&r->x->request->server->stopping) || poll(&client, 1, 0) > 0;
}

/* Decides what follows from x->failure: a retry, or an error that may lose the transaction. */
static enum verdict after_failure(struct runner *r, const struct place *before, const char *sql, bool was_open)
{
    struct execution *x = r->x;
    bool is_abort = has_aborted(x);
    bool resumes_autocommit = r->options->client_sees_autocommit && is_conflict(x->failure.rc);
    const struct place *retry = is_abort ? place_to_retry(r, before, sql) : NULL;

    if (retry != NULL) {
        return go_back(r, retry);
    }
    if (!is_abort) {
        note_interruption(r);
    }
    if (execution_is_in_transaction(x) || resumes_autocommit) {
        return FAILED;
    }
    if (was_open) {
        lose(r, is_abort ? LOSS_ABORTED : LOSS_ROLLED_BACK, sql);
    } else if (sql_kind(sql) == SQL_BEGIN || SQL_BEGINS_WITH(sql, "SAVEPOINT")) {
        lose(r, LOSS_ROLLED_BACK, sql);
        r->begin_has_failed = true;
    }
    return FAILED;
}

/* ---- requests ---- */

/* Runs the script's next statement. `before` is where it is run from again. */
static enum verdict run_statement(struct runner *r, struct script *script, const struct step *step)
{
    const struct place before = present_place(r);
    bool was_open = execution_is_in_transaction(r->x);
    const char *sql = script->sql;

    if (before.state.loss != LOSS_NONE && dialect_is_rollback(sql)) {
        return pass_rollback(r, script, step);
    }

    /* Its end would free the lock anyway. */
    if (!r->has_settled && sql_kind(sql) != SQL_END && held_has_overstayed(r->x->held, r->x->session)) {
        execution_roll_back(r->x);
        lose(r, LOSS_TIMEOUT, sql);
    }
    if (!may_run(r, sql)) {
        return FAILED;
    }
    if (is_unwanted(r)) {
        abandon(r);
    } else if (execution_run(r->x, script, step, r->at.step)) {
        r->begin_has_failed = false;
        if (!was_open) {
            r->x->stream->state.release_can_commit = sql_kind(sql) == SQL_SAVEPOINT;
            r->x->stream->state.is_read_only = dialect_begins_read_only(sql);
        }
        return SUCCEEDED;
    }
    return after_failure(r, &before, sql, was_open);
}

/* A client may describe a statement of a lost transaction, but learns of the loss only when it runs one. */
static enum verdict run_describe(struct runner *r, struct script *script)
{
    const struct place before = present_place(r);
    bool was_open = execution_is_in_transaction(r->x);

    return execution_describe(r->x, script) ? SUCCEEDED : after_failure(r, &before, "", was_open);
}

static void end_request(struct runner *r, const struct stream_request *request, enum verdict verdict)
{
    struct execution *x = r->x;

    if (verdict == GONE_BACK) {
        return;
    }
    if (verdict == FAILED) {
        answer_cut(&x->answer, r->at.request_start);
        answer_refuse(&x->answer, (struct kept_error){x->failure.code, x->failure.text});
    } else {
        answer_close(&x->answer, request);
    }
    r->at = (struct place){.request = r->at.request + 1};
}

/* A batch's errors follow all its results, so their texts stay in memory until then. */
static struct kept_error keep_error(struct runner *r)
{
    const struct failure *f = &r->x->failure;
    const char *text = NULL;

    r->kept_error_bytes += strlen(f->text);
    if (r->kept_error_bytes <= KEPT_ERROR_BYTES_MAX) {
        text = pipeline_keep(r->x->pipeline, f->text, strlen(f->text));
    }
    return (struct kept_error){f->code, text != NULL ? text : "this step has failed, like very many before it"};
}

static void run_step(struct runner *r, const struct stream_request *batch)
{
    struct output_place start = r->x->answer.out.at;
    struct step *step = &batch->steps[r->at.step];
    struct script script = script_start(&step->item);
    bool runs = step->condition == NULL || condition_holds(step->condition, batch->steps, is_autocommit(r));
    enum verdict verdict = runs ? run_statement(r, &script, step) : FAILED;

    if (verdict == GONE_BACK) {
        return;
    }
    step->has_succeeded = verdict == SUCCEEDED;
    step->error = runs && verdict == FAILED ? keep_error(r) : (struct kept_error){0};
    if (!step->has_succeeded) {
        answer_cut(&r->x->answer, start);
        answer_no_rows(&r->x->answer, r->at.step, step->error);
    }
    r->at.step++;
}

static bool has_just_committed(const struct runner *r, const char *sql)
{
    enum sql_kind kind = sql_kind(sql);

    return !execution_is_in_transaction(r->x) && kind != SQL_READ && kind != SQL_ALONE && !dialect_is_rollback(sql);
}

/* A sequence has one error for all its statements. That must not invite the client to send them all again. */
static void mark_as_partial(struct failure *f, size_t n_committed)
{
    struct failure cause = *f;

    if (failure_invites_retry(f)) {
        failure_set(f, "PARTLY_COMMITTED",
            "the sequence has committed up to its statement %zu, so send only the rest again. For that: %s",
            n_committed, cause.text);
    }
}

static void run_sequence(struct runner *r, const struct stream_request *request)
{
    const char *sql = r->at.script.sql;
    enum verdict verdict = script_done(&r->at.script) ? SUCCEEDED : run_statement(r, &r->at.script, NULL);

    if (verdict == SUCCEEDED) {
        r->at.n_run++;
        r->at.n_committed = has_just_committed(r, sql) ? r->at.n_run : r->at.n_committed;
    } else if (verdict == FAILED && r->at.n_committed != 0) {
        mark_as_partial(&r->x->failure, r->at.n_committed);
    }
    if (verdict != SUCCEEDED || script_done(&r->at.script)) {
        end_request(r, request, verdict);
    }
}

static void open_request(struct runner *r, const struct stream_request *request)
{
    bool has_script =
        request->type == REQUEST_EXECUTE || request->type == REQUEST_SEQUENCE || request->type == REQUEST_DESCRIBE;

    r->at.is_open = true;
    r->at.request_start = r->x->answer.out.at;
    if (has_script) {
        r->at.script = script_start(&request->steps->item);
    }
    answer_open(&r->x->answer, request);
}

/* Takes one step through the pipeline, in which at most one statement runs. */
static void advance(struct runner *r)
{
    const struct stream_request *request = &r->x->pipeline->requests[r->at.request];

    if (request->refusal.code != NULL) {
        answer_refuse(&r->x->answer, request->refusal);
        r->at.request++;
        return;
    }
    if (!r->at.is_open) {
        open_request(r, request);
    }
    if (request->type == REQUEST_BATCH && r->at.step < request->n_steps) {
        run_step(r, request);
    } else if (request->type == REQUEST_SEQUENCE) {
        run_sequence(r, request);
    } else if (request->type == REQUEST_EXECUTE) {
        end_request(r, request, run_statement(r, &r->at.script, request->steps));
    } else if (request->type == REQUEST_DESCRIBE) {
        end_request(r, request, run_describe(r, &r->at.script));
    } else {
        if (request->type == REQUEST_GET_AUTOCOMMIT) {
            answer_autocommit(&r->x->answer, is_autocommit(r));
        }
        end_request(r, request, SUCCEEDED);
    }
}

void runner_run(struct execution *x, struct run_options *options)
{
    struct runner r = {.x = x, .options = options, .next_look_ms = clock_ms() + LOOK_MS};
    struct stream_state *state = &x->stream->state;

    x->patience = (struct patience){.server = x->request->server, .session = x->session, .deadline_ms = &r.deadline_ms};
    renew_patience(&r);
    while (r.at.request < x->pipeline->n_requests) {
        if (!execution_is_in_transaction(x)) {
            settle(&r);
        }
        advance(&r);
    }
    x->patience.deadline_ms = NULL;
    state->loss_is_known = state->loss_is_known || r.begin_has_failed;
}
