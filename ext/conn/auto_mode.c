/* With transactions=auto, a deferred transaction that has read an older snapshot goes on to write if nothing that it
 * has read has changed. It is then the same as one that began at the head, so writes stay serializable.
 *
 * After each query the file is parked (vfs/file/upgrade.h): the hook runs COMMIT, and then the program's BEGIN and
 * savepoints again. What was read between two parkings is a *step*. At the first write a step holds if its pages are
 * the same at the head, or if it is one plain query (rerun.h) that gives the same rows there.
 *
 * The hook is not told of errors, nor of reads by the backup API or a BLOB handle. So a step counts as one query only if
 * it can be reproduced: run alone on the old snapshot, the query has to give the same rows without an error, in as many
 * operations, and has to fetch as many pages as the connection fetched in the whole step. Any other read adds to those.
 *
 *   none ──BEGIN, SAVEPOINT──▶ reading ──a write, and every step holds──▶ fixed, on the head
 *   reading ──a write, and a step does not hold──▶ fixed: the write fails with SQLITE_BUSY_SNAPSHOT
 *   reading ──a query after which writes were lately refused (vfs/store/conflicts.h)──▶ fixed, with the write lock
 *   reading ──a limit, or a read that cannot be followed──▶ fixed: as with transactions=deferred
 *   reading ──the hook's BEGIN fails──▶ lost: it refuses everything until the program ends it or begins another
 *   any ──the program's transaction ends──▶ none
 *
 * A read cannot be followed if it is a PRAGMA, uses another database of the connection, or runs statements of its own.
 * FTS5 does that, and keeps what it has read in a cache of its own.
 *
 * A write to a temporary table or to another file is no write here, and changes no state. But it prevents further
 * parking, so the transaction can still move only if it reads nothing more from this file.
 *
 * Invariants
 *   - Between its statements the program sees its transaction, its savepoints and one snapshot.
 *   - A query never fails because of this mode: if it cannot have the write lock or move, it reads where it is.
 *   - In any doubt the transaction stays on its snapshot.
 *   - After a refusal, the connection's next transaction waits, for up to RETRY_WAIT_MS and without the write lock,
 *     until the version that caused it is committed or aborted.
 *
 * Failure cases
 *   - The authorizer refuses COMMIT or BEGIN, or there is no memory: they are prepared before anything is run.
 *   - A progress handler stops them, or the authorizer ignores BEGIN: they are tried again, and then it is lost.
 *   - A step is not reproduced, or its rows differ. SQLite has then read the head's first page and cannot go back, so
 *     every further read and write is refused until the transaction ends.
 *   - A query fails because the schema has changed, and SQLite runs it again unseen: the file is not parked in between,
 *     and only the pages of that step count. */
#include "ext/conn/auto_mode.h"

#include <assert.h>
#include <sqlite3ext.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>

#include "ext/conn/rerun.h"
#include "ext/util/pragma.h"
#include "ext/util/target.h"
#include "vfs/store/conflicts.h"

#define STEPS_MAX 32u
#define QUERIES_MAX 64u
#define CONTROLS_MAX 16u
#define BEGIN_TRIES 3
#define RETRY_WAIT_MS 1000u
#define SQLITE_NEEDED 3039000 /* for sqlite3_db_name */

enum phase { PHASE_NONE, PHASE_READING, PHASE_FIXED, PHASE_LOST };

/* The pages that SQLite has asked its pager for: those that it had in its cache, and those that it has read. */
struct fetches {
    uint32_t n_cached, n_read;
};

struct step {
    uint32_t pages_end; /* in upgrade.pages */
    struct fetches fetches;
    uint32_t query; /* the hash of its first one */
    unsigned n_queries;
    struct rerun rerun;
};

struct reads {
    enum phase phase;
    char *controls[CONTROLS_MAX]; /* the statement that began the transaction, and those on savepoints since */
    unsigned n_controls;
    struct step steps[STEPS_MAX + 1]; /* the last one in use is not parked yet */
    unsigned n_parked, n_queries;
    struct fetches counted;  /* the connection's totals when they were last looked at */
    sqlite3_stmt *running;   /* the query whose rows are being recorded */
    sqlite3_stmt *newest;    /* the query that began last, */
    uint32_t newest_from;    /* and upgrade.n_reads at that time */
    sqlite3_stmt *repeating; /* a query that SQLite may be about to run again */
    uint32_t suspect;        /* the query that has fixed the transaction, or whose step did not hold; 0: none */
    bool was_stale;          /* before the statement that first asked to write to the file */
    bool was_refused;        /* it moved, and rows differed */
    bool may_defer_keys;     /* the connection has used PRAGMA defer_foreign_keys; outlasts the transaction */
    struct {
        struct head_info head; /* at that time; its seq is 0 if there is nothing to wait for */
        uint32_t n_bound;      /* the file's, because a seq has a meaning in only one page store */
    } refusal;                 /* of the previous transaction */
};

/* Stops following the transaction's reads, so that it stays on its present snapshot. `suspect` is the query to blame if
 * a write is refused later, or 0. */
static void fix(struct conn *c, uint32_t suspect)
{
    struct reads *r = c->reads;

    if (r->phase == PHASE_READING) {
        r->phase = PHASE_FIXED;
        r->suspect = suspect;
        r->running = NULL;
        c->files->upgrade.is_recording = false;
        conn_trace_rows(c, ROWS_FOR_AUTO_MODE, false);
    }
}

static void fix_at_this_step(struct conn *c)
{
    fix(c, c->reads->steps[c->reads->n_parked].query);
}

/* Returns what the connection has fetched since the last call. */
static struct fetches count_fetches(struct conn *c)
{
    struct fetches before = c->reads->counted, *now = &c->reads->counted;
    int hits = 0, unused;

    c->lib->api->db_status(c->db, SQLITE_DBSTATUS_CACHE_HIT, &hits, &unused, 0);
    *now = (struct fetches){.n_cached = (uint32_t)hits, .n_read = c->files->upgrade.n_reads};
    return (struct fetches){.n_cached = now->n_cached - before.n_cached, .n_read = now->n_read - before.n_read};
}

/* ---- the transaction ---- */

/* Remembers a BEGIN or a savepoint statement, to repeat it after each parking. If it cannot be remembered, the
 * transaction is fixed. */
static void add_control(struct conn *c, const char *sql)
{
    struct reads *r = c->reads;
    char *copy = r->n_controls < CONTROLS_MAX ? strdup(sql) : NULL;

    if (copy != NULL) {
        r->controls[r->n_controls++] = copy;
    } else {
        fix_at_this_step(c);
    }
}

/* Starts following the transaction that `sql` begins, if this mode can handle it. */
static void begin(struct conn *c, const char *sql)
{
    const struct dfile *f = c->files;
    sqlite3_file *main_file = NULL;

    if (!f->options.automatic || f->options.read_only || f->options.query_only) {
        return;
    }

    /* The mode follows a single file, from before its first read. */
    if (f->next != NULL || f->forked || f->snap.seq != 0 || c->lib->api->libversion_number() < SQLITE_NEEDED) {
        return;
    }

    /* That file has to be the main database, and not an attached one. */
    if (c->lib->api->file_control(c->db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&main_file) != SQLITE_OK ||
        file_of(main_file) != f) {
        return;
    }
    assert(c->reads->phase == PHASE_NONE);
    assert(c->reads->n_controls == 0);
    assert(c->reads->n_parked == 0);
    c->reads->phase = PHASE_READING;
    c->files->upgrade.has_asked_to_write = false;
    add_control(c, sql);
}

static void forget_steps(struct conn *c)
{
    struct reads *r = c->reads;

    for (unsigned i = 0; i <= r->n_parked; i++) {
        rerun_forget(c->lib, &r->steps[i].rerun);
        r->steps[i] = (struct step){.query = 0};
    }
    r->n_parked = 0;
    r->running = NULL;
}

static void forget(struct conn *c)
{
    struct reads *r = c->reads;

    forget_steps(c);
    while (r->n_controls > 0) {
        free(r->controls[--r->n_controls]);
    }
    r->phase = PHASE_NONE;
    r->repeating = NULL;
    r->n_queries = r->suspect = 0;
    r->was_stale = r->was_refused = false;
}

/* Records how the transaction has ended in the member's statistics, which decide whether its queries take the write
 * lock first next time. */
static void record_outcome(struct reads *r, const struct dfile *f)
{
    struct store *store = f->store;
    bool has_written = f->upgrade.has_asked_to_write;

    /* A write was refused. Only one query is blamed, and the next transaction waits for the version that is the head
     * now. */
    if (r->was_refused || (has_written && r->was_stale)) {
        store_head(store, &r->refusal.head);
        r->refusal.n_bound = f->n_bound;
        conflicts_note(store, r->suspect != 0 ? r->suspect : r->steps[0].query, CONFLICT_REFUSED);
        return;
    }
    for (unsigned i = 0; i <= r->n_parked; i++) {
        if (r->steps[i].query != 0) {
            conflicts_note(store, r->steps[i].query, has_written ? CONFLICT_WROTE : CONFLICT_ONLY_READ);
        }
    }
}

/* Clears the state of a transaction that has ended, after recording its outcome. */
static void end(struct conn *c)
{
    struct dfile *f = c->files;

    if (f->store != NULL && !f->forked) {
        record_outcome(c->reads, f);
    }
    fix(c, 0);
    forget(c);
    for (; f != NULL; f = f->next) {
        f->upgrade.is_lost = false;
        upgrade_end(f);
    }
}

/* ---- parking ---- */

struct parking {
    struct conn *c;
    sqlite3_stmt *commit, *controls[CONTROLS_MAX];
};

static bool step_to_end(const sqlite3_api_routines *api, sqlite3_stmt *stmt)
{
    int rc = api->step(stmt);

    api->reset(stmt);
    return rc == SQLITE_DONE;
}

/* Repeats the program's BEGIN and savepoint statements. Returns whether the transaction is open again. A control that
 * failed for the program fails here too. */
static bool begin_again(struct parking *p)
{
    const sqlite3_api_routines *api = p->c->lib->api;

    for (unsigned i = 0; i < p->c->reads->n_controls; i++) {
        if ((!step_to_end(api, p->controls[i]) && api->errcode(p->c->db) != SQLITE_ERROR) ||
            api->get_autocommit(p->c->db) != 0) {
            return false;
        }
    }
    return true;
}

/* Ends SQLite's transaction and begins it again, for upgrade_park. If that keeps failing, the transaction is lost. */
static void commit_and_begin(void *ctx)
{
    struct parking *p = ctx;
    const sqlite3_api_routines *api = p->c->lib->api;

    for (int tries = 0; tries < BEGIN_TRIES; tries++) {
        /* A statement that was interrupted may or may not have had its effect, so each try starts with a COMMIT. */
        step_to_end(api, p->commit);

        /* If the very first COMMIT fails, the program's transaction is still intact, and nothing has to be repeated. */
        if (api->get_autocommit(p->c->db) == 0 ? tries == 0 : begin_again(p)) {
            return;
        }
    }
    fix(p->c, 0);
    p->c->reads->phase = PHASE_LOST;
    p->c->files->upgrade.is_lost = true;
}

/* Can a COMMIT be run without the program noticing? COMMIT would end the transactions on the other databases, and would
 * clear defer_foreign_keys. */
static bool may_commit(struct conn *c)
{
    const sqlite3_api_routines *api = c->lib->api;
    const char *name;

    for (int i = 1; (name = api->db_name(c->db, i)) != NULL; i++) {
        if (api->txn_state(c->db, name) > SQLITE_TXN_NONE) {
            return false;
        }
    }
    return !c->reads->may_defer_keys || pragma_int(c->lib, c->db, "PRAGMA defer_foreign_keys") == 0;
}

/* Ends the current step: restarts SQLite's transaction while the file keeps its snapshot. `ended` is the query that has
 * just ended. */
static void park(struct conn *c, sqlite3_stmt *ended)
{
    const sqlite3_api_routines *api = c->lib->api;
    struct reads *r = c->reads;
    struct parking p = {.c = c};
    bool is_ready;

    assert(r->phase == PHASE_READING);
    assert(r->n_controls > 0); /* the transaction can be begun again */

    /* Prepare every statement before running any, so that a refusal by the authorizer cannot leave the program without
     * its transaction. */
    c->inside = true;
    is_ready =
        r->n_parked < STEPS_MAX && may_commit(c) && api->prepare_v2(c->db, "COMMIT", -1, &p.commit, NULL) == SQLITE_OK;
    for (unsigned i = 0; i < r->n_controls && is_ready; i++) {
        is_ready = api->prepare_v2(c->db, r->controls[i], -1, &p.controls[i], NULL) == SQLITE_OK;
    }
    if (is_ready && api->stmt_busy(ended)) {
        api->reset(ended); /* the program is resetting or finalizing it */
    }
    if (!is_ready) {
        fix_at_this_step(c);
    } else if (upgrade_park(c->files, commit_and_begin, &p)) {
        assert(r->phase == PHASE_LOST || api->get_autocommit(c->db) == 0);
        r->steps[r->n_parked].fetches = count_fetches(c);
        r->steps[r->n_parked++].pages_end = c->files->upgrade.n_pages;
    }
    api->finalize(p.commit);
    for (unsigned i = 0; i < r->n_controls; i++) {
        api->finalize(p.controls[i]);
    }
    c->inside = false;
}

static bool is_only_one_running(struct conn *c, sqlite3_stmt *stmt)
{
    const sqlite3_api_routines *api = c->lib->api;
    sqlite3_stmt *other = api->next_stmt(c->db, NULL);

    while (other != NULL && (other == stmt || !api->stmt_busy(other))) {
        other = api->next_stmt(c->db, other);
    }
    return other == NULL;
}

/* Parks the file after a query, unless that could disturb the program or SQLite. */
static void park_if_possible(struct conn *c, sqlite3_stmt *ended)
{
    const sqlite3_api_routines *api = c->lib->api;
    struct reads *r = c->reads;
    const struct dfile *f = c->files;

    if (r->repeating == ended) {
        r->repeating = NULL;
    }
    if (f->lock != SQLITE_LOCK_SHARED || f->has_turn || f->forked || api->column_count(ended) == 0 ||
        r->repeating != NULL) {
        return;
    }

    /* A query that has read only page 1 may have failed because the schema has changed. A virtual table may run queries
     * of its own before SQLite runs that one again, so parking waits until it has ended once more. */
    if (ended == r->newest && f->upgrade.n_reads == r->newest_from) {
        r->repeating = is_only_one_running(c, ended) ? ended : NULL;
    } else if (!api->stmt_busy(ended) || api->data_count(ended) > 0) {
        /* The condition leaves out a statement that stands on an error, because resetting it would erase that error. */
        park(c, ended);
    }
}

/* ---- the program's statements ---- */

/* Waits until the version that made the previous transaction fail is committed or aborted. A write is refused as soon
 * as another transaction has changed its rows, but reads see that change only once it is committed. A retry that began
 * sooner would be refused again, and two refusals in a row make every connection take the write lock before this
 * query. */
static void wait_for_cause_of_refusal(struct reads *r, struct dfile *f)
{
    const struct head_info *cause = &r->refusal.head;

    if (cause->seq != 0 && r->refusal.n_bound == f->n_bound && f->store != NULL && !f->forked && !f->has_turn) {
        (void)file_wait_agreed_for(f, cause->seq, &cause->id, RETRY_WAIT_MS);
    }
    r->refusal.head.seq = 0;
}

/* Adds a query to the current step, and decides whether it takes the write lock before it reads. */
static void begin_query(struct conn *c, sqlite3_stmt *stmt, const char *sql)
{
    struct reads *r = c->reads;
    struct dfile *f = c->files;
    uint32_t query = (uint32_t)XXH3_64bits(sql, strlen(sql)) | 1U << 31;
    struct step *step;

    if (f->snap.seq == 0) { /* earlier queries have read no table */
        wait_for_cause_of_refusal(r, f);
        forget_steps(c);
        upgrade_record(f);
        (void)count_fetches(c);
        conn_trace_rows(c, ROWS_FOR_AUTO_MODE, true);
    } else if (upgrade_is_parked(f) && f->upgrade.n_reads == r->counted.n_read) {
        /* Since the parking, SQLite has fetched at most its first page, which is compared in any case. */
        upgrade_drop_first_page(f);
        (void)count_fetches(c);
    }
    r->newest = stmt;
    r->newest_from = f->upgrade.n_reads;
    assert(r->n_parked <= STEPS_MAX);
    step = &r->steps[r->n_parked];

    /* The hash has its top bit set, so 0 can mean that the step has no query yet. */
    if (step->query == 0) {
        step->query = query;
    }
    if (begins_with(sql, "PRAGMA")) { /* the transaction cannot move now, so only a lock at its first read helps */
        f->upgrade.locks_early = f->snap.seq == 0 && f->store != NULL && conflicts_expected(f->store, query);
        fix(c, r->steps[0].query);
        return;
    }
    if (!f->upgrade.is_recording || ++r->n_queries > QUERIES_MAX) {
        fix_at_this_step(c);
        return;
    }

    /* Rows can vouch only for a step that consists of one query. A second one discards what the first has recorded. */
    rerun_forget(c->lib, &step->rerun);
    r->running = NULL;
    if (step->n_queries++ == 0 && f->lock == SQLITE_LOCK_NONE) {
        rerun_begin(c->lib, &step->rerun, stmt);
        r->running = stmt;
    }
    f->upgrade.locks_early = f->lock == SQLITE_LOCK_NONE && f->store != NULL && conflicts_expected(f->store, query);
}

/* Follows a statement that neither writes nor returns rows. One on a savepoint is remembered, and any unknown one after
 * the first read fixes the transaction. */
static void begin_command(struct conn *c, const char *sql)
{
    if (is_commit(sql) || is_rollback(sql) || begins_with(sql, "BEGIN")) {
        return;
    }
    if (begins_with(sql, "SAVEPOINT") || begins_with(sql, "RELEASE") || begins_with(sql, "ROLLBACK")) {
        add_control(c, sql);
    } else if (c->files->snap.seq != 0) {
        fix_at_this_step(c);
    }
}

/* SQLite keeps a snapshot beyond the transaction's end while another statement is unfinished, but only if it has the
 * file locked. So a parked file is locked again before `stmt`, if that may end the transaction. */
static void unpark_before_end(struct conn *c, sqlite3_stmt *stmt, const char *sql)
{
    bool may_end = is_commit(sql) || is_rollback(sql) || begins_with(sql, "RELEASE");

    if (may_end && upgrade_is_parked(c->files) && !is_only_one_running(c, stmt)) {
        fix_at_this_step(c);
        conn_run(c, "PRAGMA main.schema_version");
    }
}

/* Updates the transaction's phase when one of the program's statements begins, and records what it is going to read. */
void auto_mode_statement(struct conn *c, sqlite3_stmt *stmt, const char *sql)
{
    const sqlite3_api_routines *api = c->lib->api;
    bool reads_only = api->stmt_readonly(stmt), is_outside = api->get_autocommit(c->db) != 0;
    struct reads *r = c->reads = c->reads != NULL ? c->reads : calloc(1, sizeof *c->reads);

    if (r == NULL) {
        return;
    }
    c->files->upgrade.is_announced = true;
    for (struct dfile *f = c->files->next; f != NULL; f = f->next) {
        f->upgrade.is_announced = true;
    }

    /* Note the PRAGMA here, so that may_commit has to query it only on connections that have used it. */
    r->may_defer_keys =
        r->may_defer_keys || (may_begin_with(sql, 'P') && strcasestr(sql, "defer_foreign_keys") != NULL);

    /* First bring the phase in line with SQLite, which may have no transaction open. */
    if (r->phase == PHASE_LOST && is_outside && !begins_with(sql, "BEGIN")) {
        conn_run(c, "BEGIN"); /* so that the program has something to roll back */
    } else if (r->phase != PHASE_NONE && is_outside) {
        end(c); /* SQLite has rolled back, outside any statement */
    }

    if (r->phase == PHASE_READING || r->phase == PHASE_FIXED) {
        unpark_before_end(c, stmt, sql);
    }

    /* Then follow the statement. One that writes is left to auto_mode_before_write. */
    if (r->phase == PHASE_NONE && is_outside && reads_only && api->column_count(stmt) == 0 &&
        (begins_with(sql, "BEGIN") || begins_with(sql, "SAVEPOINT"))) {
        begin(c, sql);
    } else if (r->phase == PHASE_READING && c->files->next != NULL) {
        fix(c, 0);
    } else if (r->phase == PHASE_READING && reads_only && api->column_count(stmt) > 0) {
        begin_query(c, stmt, sql);
    } else if (r->phase == PHASE_READING && reads_only) {
        begin_command(c, sql);
    }
}

void auto_mode_nested(struct conn *c)
{
    if (c->reads != NULL) {
        c->files->upgrade.is_announced = true;
        fix_at_this_step(c);
    }
}

/* Records a row of the running query. A row of any other statement leaves only the step's pages to compare. */
void auto_mode_row(struct conn *c, sqlite3_stmt *stmt)
{
    struct reads *r = c->reads;

    if (r != NULL && stmt == r->running) {
        rerun_row(c->lib, &r->steps[r->n_parked].rerun, stmt);
    } else if (r != NULL) {
        rerun_forget(c->lib, &r->steps[r->n_parked].rerun);
    }
    if (r != NULL && c->files != NULL) {
        upgrade_note_return(c->files, NULL);
    }
}

/* Handles the end of a statement: either the transaction is over, or the query's record is completed and the file is
 * parked. */
void auto_mode_ended(struct conn *c, sqlite3_stmt *stmt)
{
    struct reads *r = c->reads;
    const char *sql;

    if (r == NULL || r->phase == PHASE_NONE) {
        return;
    }
    c->files->upgrade.locks_early = false;
    if (c->lib->api->get_autocommit(c->db) != 0) {
        sql = c->lib->api->sql(stmt);

        /* A lost transaction lasts until the program itself ends it. */
        if (r->phase != PHASE_LOST || (sql != NULL && (is_commit(sql) || is_rollback(sql)))) {
            end(c);
        }
    } else if (r->phase == PHASE_READING) {
        /* If another query has ended in this step, the recorded rows no longer cover all that the step has read. */
        if (stmt == r->running) {
            c->inside = true;
            rerun_end(c->lib, &r->steps[r->n_parked].rerun, stmt);
            c->inside = false;
        } else if (c->lib->api->column_count(stmt) > 0) {
            rerun_forget(c->lib, &r->steps[r->n_parked].rerun);
        }
        r->running = NULL;
        park_if_possible(c, stmt);
    }
    upgrade_note_return(c->files, stmt);
}

/* ---- moving ---- */

/* Compares the pages of each step. One that differs gets a statement in `again`, if that is given. False: a step does not
 * hold, and is the suspect. */
static bool compare_pages(struct conn *c, sqlite3_stmt *again[STEPS_MAX])
{
    struct reads *r = c->reads;
    uint32_t from = 0;

    for (unsigned i = 0; i < r->n_parked; from = r->steps[i++].pages_end) {
        if (upgrade_pages_hold(c->files, from, r->steps[i].pages_end)) {
            continue;
        }
        if (again != NULL && upgrade_can_read_old(c->files)) {
            again[i] = rerun_prepare(c->lib, c->db, &r->steps[i].rerun);
        }
        if (again == NULL || again[i] == NULL) {
            r->suspect = r->steps[i].query;
            return false;
        }
    }
    return upgrade_pages_hold(c->files, from, c->files->upgrade.n_pages);
}

/* Was the step this query, and nothing else? */
static bool is_reproduced(struct conn *c, const struct step *step, sqlite3_stmt *stmt)
{
    struct fetches fetches;
    uint32_t n_operations;

    upgrade_compare_on(c->files, true);
    (void)count_fetches(c);
    if (!rerun_gives_same_rows(c->lib, &step->rerun, stmt, &n_operations)) {
        return false;
    }
    fetches = count_fetches(c);
    return n_operations == step->rerun.n_operations && fetches.n_cached == step->fetches.n_cached &&
           fetches.n_read == step->fetches.n_read;
}

/* Does the step's query give the same rows on the head? Call it right after is_reproduced. */
static bool has_same_rows_on_head(struct conn *c, const struct step *step, sqlite3_stmt *stmt)
{
    uint32_t n_operations;

    upgrade_compare_on(c->files, false);
    if (!rerun_gives_same_rows(c->lib, &step->rerun, stmt, &n_operations)) {
        return false;
    }
    return count_fetches(c).n_read > 0; /* otherwise SQLite has kept the old snapshot's pages in its cache */
}

/* Runs the statements in `again`. False: the step of one does not hold, and is the suspect. */
static bool compare_rows(struct conn *c, sqlite3_stmt *again[STEPS_MAX])
{
    struct reads *r = c->reads;

    for (unsigned i = 0; i < r->n_parked; i++) {
        const struct step *step = &r->steps[i];

        if (again[i] != NULL && !(is_reproduced(c, step, again[i]) && has_same_rows_on_head(c, step, again[i]))) {
            r->suspect = step->query;
            return false;
        }
    }
    return true;
}

/* Tries to move a parked transaction to the head. Returns whether it is on the head now; upgrade.is_refused then says
 * whether its rows differ there. */
static bool move(struct conn *c, bool may_compare_rows)
{
    sqlite3_stmt *again[STEPS_MAX] = {NULL};
    struct dfile *f = c->files;
    bool has_moved;

    assert(upgrade_is_parked(f));
    if (!upgrade_try(f)) {
        return false;
    }

    /* Pages are compared first, because that can still be taken back. Once a query has run, the move is final. */
    c->inside = true;
    has_moved = compare_pages(c, may_compare_rows ? again : NULL);
    if (has_moved) {
        upgrade_accept(f, compare_rows(c, again));
        assert(may_compare_rows || !f->upgrade.is_refused); /* a move for a query never makes it fail */
    } else {
        upgrade_cancel(f);
    }
    for (unsigned i = 0; i < STEPS_MAX; i++) {
        c->lib->api->finalize(again[i]);
    }
    c->inside = false;
    return has_moved;
}

/* Decides whether a query keeps the write lock that was taken for it in advance. It does if it can read at the head. */
void auto_mode_locked_early(struct conn *c)
{
    struct dfile *f = c->files;

    if (!f->upgrade.locks_early) {
        return;
    }
    if (f->has_turn && (!upgrade_is_parked(f) || move(c, false))) {
        fix_at_this_step(c);
    } else {
        /* The query reads on the snapshot that it has. The write lock is of no use there, and would only hold up other
         * writers. */
        f->upgrade.locks_early = false;
        c->reads->suspect = 0;
        file_return_turn(f);
    }
}

/* Does the transaction have a snapshot that is no longer the head? */
static bool is_stale(struct dfile *f)
{
    struct head_info head;

    if (f->snap.seq == 0 || f->forked) {
        return false;
    }
    store_head(f->store, &head);
    return head.seq != f->snap.seq;
}

/* Does the connection have a temporary trigger? Only through one of these can a write to another database reach this
 * one. In doubt, true. */
static bool has_temporary_triggers(struct conn *c)
{
    sqlite3_file *temp = NULL;
    int count;

    if (c->lib->api->file_control(c->db, "temp", SQLITE_FCNTL_FILE_POINTER, (void *)&temp) != SQLITE_OK) {
        return false;
    }

    /* The count has 1 added, because pragma_int returns 0 for a failure. */
    c->inside = true;
    count = pragma_int(c->lib, c->db, "SELECT count(*) + 1 FROM temp.sqlite_master WHERE type = 'trigger'");
    c->inside = false;
    return count != 1;
}

/* Forgets the recorded queries if `sql` may change what a name in them means. Changed rows and new tables do not matter,
 * because a query that uses a table of another database is not plain. But a temporary view leaves no such sign. */
static void forget_hidden_queries(struct conn *c, const char *sql)
{
    struct target t;

    if (target_of(sql, &t) || creates(sql, &t)) {
        return;
    }
    for (unsigned i = 0; i <= c->reads->n_parked; i++) {
        rerun_forget(c->lib, &c->reads->steps[i].rerun);
    }
}

/* Tries to move the transaction to the head before its first write to this file. Either way it stays on one snapshot
 * from then on. */
void auto_mode_before_write(struct conn *c, const char *sql)
{
    struct reads *r = c->reads;
    struct dfile *f = c->files;

    if (r == NULL || r->phase == PHASE_NONE || f->upgrade.has_asked_to_write) {
        return;
    }

    /* If the statement may write to this file, now is the last chance to move. Otherwise it writes only to another
     * database. */
    if (c->writer != NULL || f->next != NULL || begins_with(sql, "PRAGMA") ||
        (upgrade_is_parked(f) && has_temporary_triggers(c))) {
        if (upgrade_is_parked(f) && !(r->phase == PHASE_READING && move(c, true))) {
            /* Unless it has read, SQLite would wait for a write that must fail. */
            conn_run(c, "PRAGMA main.schema_version");
        }
        fix(c, r->suspect);
    } else {
        forget_hidden_queries(c, sql);
    }

    /* record_outcome tells from these two whether the write was refused. */
    r->was_refused = r->was_refused || f->upgrade.is_refused;
    r->was_stale = is_stale(f);
}

void auto_mode_free(struct conn *c)
{
    if (c->reads != NULL) {
        forget(c);
        free(c->reads);
    }
}
