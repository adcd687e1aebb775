/* The clients: what they do, what they are told, and what they make of it.
 *
 * The tables: `head` has one row, which every writing transaction advances by one and signs with its number (an INSERT
 * into `item` by a trigger). So whatever is read tells which state of the history it belongs to. That row always has
 * the latest change, so a read of it waits for every uncommitted version. The transactions on the cells (statements.h) read
 * other pages, and advance `head` last. */
#include "tests/sim/client.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/sim/faults.h"
#include "tests/sim/leases.h"
#include "tests/sim/locks.h"
#include "tests/sim/machine.h"
#include "tests/sim/sched.h"
#include "tests/sim/statements.h"
#include "vfs/db/replicator.h"

#define CLIENTS_MAX 64
#define FRESHNESS_MS 400

struct client {
    struct machine *machine;
    unsigned life, number;
    sqlite3 *db;
    sqlite3_stmt *read, *insert, *head;
    int level; /* enum consistency */
    struct session session;
    bool hooked;    /* dust has the trace hook */
    bool immediate; /* transactions=immediate */
    bool at_once;   /* the next operation uses the cells, and follows without a pause */
    uint64_t seen_n;
    bool pausing, done, gone;
    char complaint[160];
};

static struct {
    struct client *at[CLIENTS_MAX];
    unsigned n;
    bool finishing;
} clients;

struct client_habits client_habits = {.think_ns = 20 * MS_NS, .write = 60, .hookless = 20, .bytes = 200, .large = 1000};

static const char tables[] =
    "CREATE TABLE head(k INTEGER PRIMARY KEY CHECK (k = 1), n INTEGER, tx INTEGER);"
    "CREATE TABLE counter(k INTEGER PRIMARY KEY, v INTEGER);"
    "CREATE TABLE account(k INTEGER PRIMARY KEY, v INTEGER);"
    "CREATE TABLE list(i INTEGER PRIMARY KEY, tx INTEGER UNIQUE);"
    "CREATE TABLE item(tx INTEGER PRIMARY KEY, x BLOB);"
    "CREATE TRIGGER item_head AFTER INSERT ON item BEGIN UPDATE head SET n = n + 1, tx = new.tx; END;"
    "INSERT INTO head VALUES (1, 0, 0);"
    "INSERT INTO counter VALUES (0, 0), (1, 0), (2, 0), (3, 0);"
    "INSERT INTO account VALUES (0, 1000), (1, 1000), (2, 1000), (3, 1000);";

static const char read_all[] =
    "SELECT n, tx, (SELECT group_concat(v) FROM (SELECT v FROM counter ORDER BY k)),"
    " (SELECT group_concat(v) FROM (SELECT v FROM account ORDER BY k)),"
    " (SELECT group_concat(tx) FROM (SELECT tx FROM list ORDER BY i)),"
    " i.c, i.s, i.b FROM head, (SELECT count(*) c, ifnull(sum(tx), 0) s, ifnull(sum(length(x)), 0) b FROM item) i";

void client_make_tables(sqlite3 *db, struct state *state)
{
    if (sqlite3_exec(db, tables, NULL, NULL, NULL) != SQLITE_OK || statements_make_tables(db) != SQLITE_OK) {
        stuck("cannot make the tables: %s", sqlite3_errmsg(db));
    }
    *state = (struct state){0};
    for (int i = 0; i < ACCOUNTS; i++) {
        state->account[i] = ACCOUNT_BEGIN;
    }
}

/* ---- asking ---- */

int client_open(struct machine *m, const char *parameters, sqlite3 **db, char *error, size_t size)
{
    char uri[640];
    int rc;

    snprintf(uri, sizeof uri, "file:%s?vfs=dust%s%s", m->path, *parameters != '\0' ? "&" : "", parameters);
    rc = sqlite3_open_v2(uri, db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI, NULL);
    if (rc == SQLITE_OK) {
        rc = sqlite3_exec(*db, "PRAGMA user_version", NULL, NULL, NULL); /* where an open that failed says why */
    }
    if (rc != SQLITE_OK) {
        snprintf(error, size, "%s", sqlite3_errmsg(*db));
        sqlite3_close(*db);
        *db = NULL;
    }
    return rc;
}

bool client_ask(sqlite3 *db, const char *sql, char *out, size_t size)
{
    sqlite3_stmt *stmt = NULL;
    int rc = sqlite3_prepare_v2(db, sql, -1, &stmt, NULL);
    bool ok;

    if (rc == SQLITE_OK) {
        rc = sqlite3_step(stmt);
    }
    ok = rc == SQLITE_ROW;
    snprintf(out, size, "%s",
        ok                  ? sqlite3_column_text(stmt, 0) != NULL ? (const char *)sqlite3_column_text(stmt, 0) : ""
        : rc == SQLITE_DONE ? "no row"
                            : sqlite3_errmsg(db));
    sqlite3_finalize(stmt);
    return ok;
}

static void numbers(const unsigned char *text, int64_t *out, int n)
{
    const char *p = text != NULL ? (const char *)text : "";

    for (int i = 0; i < n; i++) {
        char *end;

        out[i] = strtoll(p, &end, 10);
        p = *end == ',' ? end + 1 : end;
    }
}

static void read_list(const unsigned char *text, struct state *s)
{
    const char *p = (const char *)text;

    s->list_n = s->list_hash = 0;
    while (p != NULL && *p != '\0') {
        char *end;

        s->list_hash = mix(s->list_hash, strtoull(p, &end, 10));
        s->list_n++;
        p = *end == ',' ? end + 1 : end;
    }
}

/* Step to the row, take it, and end the statement. */
static int read_row(sqlite3_stmt *stmt, struct state *s)
{
    int rc = sqlite3_step(stmt), again;

    if (rc == SQLITE_ROW) {
        memset(s, 0, sizeof *s);
        s->n = (uint64_t)sqlite3_column_int64(stmt, 0);
        s->tx = (uint64_t)sqlite3_column_int64(stmt, 1);
        numbers(sqlite3_column_text(stmt, 2), s->counter, COUNTERS);
        numbers(sqlite3_column_text(stmt, 3), s->account, ACCOUNTS);
        read_list(sqlite3_column_text(stmt, 4), s);
        s->item_n = (uint64_t)sqlite3_column_int64(stmt, 5);
        s->item_sum = (uint64_t)sqlite3_column_int64(stmt, 6);
        s->item_bytes = (uint64_t)sqlite3_column_int64(stmt, 7);
    }
    again = sqlite3_reset(stmt);
    return rc == SQLITE_ROW ? SQLITE_OK : again != SQLITE_OK ? again : SQLITE_CORRUPT;
}

int client_read_state(sqlite3 *db, struct state *s)
{
    sqlite3_stmt *stmt = NULL;
    int rc = sqlite3_prepare_v2(db, read_all, -1, &stmt, NULL);

    if (rc == SQLITE_OK) {
        rc = read_row(stmt, s);
    }
    sqlite3_finalize(stmt);
    return rc;
}

/* ---- one client ---- */

/* A pointer that is stored before dust is loaded is not redirected, so it replaces dust's hook as a static SQLite does. */
static int (*volatile take_hook)(sqlite3 *, unsigned, int (*)(unsigned, void *, void *, void *), void *) = sqlite3_trace_v2;

static int own_trace(unsigned event, void *ctx, void *p, void *x)
{
    (void)event;
    (void)ctx;
    (void)p;
    (void)x;
    return 0;
}

static void close_db(struct client *c)
{
    sqlite3_finalize(c->read);
    sqlite3_finalize(c->insert);
    sqlite3_finalize(c->head);
    sqlite3_close(c->db);
    c->db = NULL;
    c->read = c->insert = c->head = NULL;
}

/* Opens the connection with the settings that the seed chooses, given in the URI or by PRAGMA. */
static int open_with_settings(struct client *c)
{
    bool speculative = chance_below(100) < client_habits.speculative, in_uri = chance(5000);
    bool automatic;
    char text[128] = "";
    int rc;

    c->immediate = chance_below(100) < client_habits.immediate;
    automatic = !c->immediate && chance(5000);
    if (speculative || c->immediate || automatic) {
        snprintf(text, sizeof text,
            in_uri ? "speculative_reads=%d&transactions=%s" : "PRAGMA dust_speculative_reads=%d; PRAGMA dust_transactions=%s",
            speculative, c->immediate ? "immediate" : automatic ? "auto" : "deferred");
    }
    rc = client_open(c->machine, in_uri ? text : "", &c->db, c->complaint, sizeof c->complaint);
    if (rc == SQLITE_OK && !in_uri && sqlite3_exec(c->db, text, NULL, NULL, NULL) != SQLITE_OK) {
        stuck("%s: %s", text, sqlite3_errmsg(c->db));
    }
    c->session = (struct session){.db = c->db, .speculative = speculative, .changes_schema = client_habits.changes_schema};
    return rc;
}

static bool open_db(struct client *c)
{
    static const int timeouts[] = {0, 100, 1000, 5000};
    char text[96] = "";
    int rc = open_with_settings(c);

    if (rc != SQLITE_OK) {
        return false;
    }
    sqlite3_busy_timeout(c->db, timeouts[chance_below(4)]);
    c->level = chance(4000) ? CONSISTENCY_CURRENT : (int)chance_below(CONSISTENCY_LINEARIZABLE + 1);
    c->seen_n = 0;
    if (c->level != CONSISTENCY_CURRENT) { /* which has to be the default */
        snprintf(text, sizeof text, "PRAGMA dust_consistency=%s; PRAGMA dust_freshness=%d", consistency_names[c->level],
            FRESHNESS_MS);
    }
    c->hooked = chance_below(100) >= client_habits.hookless;
    if (!c->hooked) {
        take_hook(c->db, SQLITE_TRACE_STMT, own_trace, NULL);
    }
    if (sqlite3_exec(c->db, text, NULL, NULL, NULL) != SQLITE_OK ||
        (chance(1500) && statements_make_temp(&c->session) != SQLITE_OK) ||
        (chance(1000) && sqlite3_exec(c->db, "PRAGMA cache_size=2", NULL, NULL, NULL) != SQLITE_OK) ||
        sqlite3_prepare_v3(c->db, read_all, -1, SQLITE_PREPARE_PERSISTENT, &c->read, NULL) != SQLITE_OK ||
        sqlite3_prepare_v3(c->db, "INSERT INTO item VALUES (?, randomblob(?))", -1, SQLITE_PREPARE_PERSISTENT,
            &c->insert, NULL) != SQLITE_OK ||
        sqlite3_prepare_v3(c->db, "UPDATE head SET n = n + 1, tx = ?", -1, SQLITE_PREPARE_PERSISTENT, &c->head, NULL) !=
            SQLITE_OK) {
        snprintf(c->complaint, sizeof c->complaint, "open: %s", sqlite3_errmsg(c->db));
        close_db(c);
        return false;
    }
    return true;
}

/* ---- reading ---- */

/* Must a read that begins now see every commit that has returned? */
static bool sees_all(const struct client *c)
{
    return c->level == CONSISTENCY_LINEARIZABLE ||
           (c->level == CONSISTENCY_CURRENT && !leases_clock_has_stopped(c->machine));
}

static uint64_t least_to_see(const struct client *c)
{
    uint64_t least = c->seen_n, freshness_ns = leases_real_ns(c->machine, (FRESHNESS_MS + 5) * MS_NS);

    if (c->level != CONSISTENCY_STALE && c->machine->acked_at_start > least && !c->machine->leaving) {
        least = c->machine->acked_at_start;
    }
    if (c->machine->seen_n > least) {
        least = c->machine->seen_n;
    }
    if (sees_all(c) && history_acked() > least) {
        least = history_acked();
    }
    if (c->level == CONSISTENCY_FRESH && history_acked_ago(freshness_ns) > least) {
        least = history_acked_ago(freshness_ns);
    }
    return least;
}

static void saw(struct client *c, const struct state *s)
{
    c->seen_n = s->n;
    if (s->n > c->machine->seen_n) {
        c->machine->seen_n = s->n;
    }
}

static void do_read(struct client *c)
{
    static const char *const how[] = {"stale read", "local read", "fresh read", "default read", "linearizable read"};
    uint64_t least = least_to_see(c);
    bool twice = !c->immediate && chance(1500); /* otherwise BEGIN starts a write transaction */
    struct state s, again;

    if (twice && sqlite3_exec(c->db, "BEGIN", NULL, NULL, NULL) != SQLITE_OK) {
        return;
    }
    if (read_row(c->read, &s) != SQLITE_OK) {
        tally()->reads_refused++;
        snprintf(c->complaint, sizeof c->complaint, "%s: %s", how[c->level], sqlite3_errmsg(c->db));
    } else {
        tally()->reads[c->level]++;
        if (c->level == CONSISTENCY_CURRENT) {
            leases_count_read(c->db);
        }
        history_check_read(c->machine, &s, least, how[c->level]);
        saw(c, &s);
        if (twice) {
            task_sleep(chance_below(300 * MS_NS));
            if (read_row(c->read, &again) == SQLITE_OK && memcmp(&s, &again, sizeof s) != 0) {
                violation("m%u: two reads in one transaction differ: state %llu, then %llu", c->machine->number,
                    (unsigned long long)s.n, (unsigned long long)again.n);
            }
        }
    }
    if (twice) {
        sqlite3_exec(c->db, "COMMIT", NULL, NULL, NULL);
    }
}

static void do_read_cells(struct client *c)
{
    struct script script = {.least = least_to_see(c)};

    statements_begin(&c->session, &script, false);
    statements_read(&c->session);
}

/* ---- writing ---- */

static int run(struct client *c, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static int run(struct client *c, const char *fmt, ...)
{
    char sql[400];
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(sql, sizeof sql, fmt, ap);
    va_end(ap);
    return sqlite3_exec(c->db, sql, NULL, NULL, NULL);
}

static int step_once(sqlite3_stmt *stmt)
{
    int rc = sqlite3_step(stmt), again = sqlite3_reset(stmt);

    return rc == SQLITE_DONE ? again : rc == SQLITE_ROW ? SQLITE_OK : again != SQLITE_OK ? again : rc;
}

/* What a write transaction reads is the state that it commits on. Without speculative_reads, that is committed already. */
static int read_within(struct client *c, struct op *op, struct state *s)
{
    uint64_t least = c->level == CONSISTENCY_STALE || c->machine->leaving ? 0 : c->machine->acked_at_start;
    int rc;

    least = op->least > least ? op->least : least;
    rc = read_row(c->read, s);
    if (rc == SQLITE_OK) {
        tally()->reads_in_writes++;
        if (!c->session.speculative || !c->session.writing) {
            history_check_read(c->machine, s, c->seen_n > least ? c->seen_n : least, "read in a write transaction");
        }
        op->has_read = true;
        op->read = *s;
    }
    return rc;
}

static int advance(struct client *c, const struct op *op)
{
    sqlite3_bind_int64(c->head, 1, (sqlite3_int64)op->tx);
    return step_once(c->head);
}

/* The statements of a transaction on the cells. */
static int cells_body(struct client *c, const struct op *op, bool reads_first)
{
    int rc = reads_first ? statements_read(&c->session) : statements_write(&c->session);

    for (uint64_t n = chance_below(4); n > 0 && rc == SQLITE_OK; n--) {
        if (chance(100)) {
            task_sleep(chance_below(100 * MS_NS));
        }
        if (op->kind != OP_KIND_CELLS || chance(5500)) {
            rc = statements_read(&c->session);
        } else {
            rc = chance(1500) ? statements_write_in_scan(&c->session) : statements_write(&c->session);
        }
    }
    return rc == SQLITE_OK && op->kind != OP_KIND_NONE ? advance(c, op) : rc;
}

/* The statements between BEGIN and COMMIT. */
static int body(struct client *c, struct op *op)
{
    struct state s;
    int rc = read_within(c, op, &s);

    if (rc != SQLITE_OK) {
        return rc;
    }
    if (chance(1000)) {
        task_sleep(chance_below(100 * MS_NS));
    }
    switch (op->kind) {
    case OP_KIND_COUNTER:
        op->which = (int)chance_below(COUNTERS);
        op->value = s.counter[op->which] + 1;
        rc = run(c, "UPDATE counter SET v = %lld WHERE k = %d", (long long)op->value, op->which);
        break;
    case OP_KIND_LIST:
        op->restart = s.list_n >= LIST_MAX;
        if (op->restart) {
            rc = run(c, "DELETE FROM list");
        }
        if (rc == SQLITE_OK) {
            rc = run(c, "INSERT INTO list(tx) VALUES (%llu)", (unsigned long long)op->tx);
        }
        break;
    case OP_KIND_TRANSFER: {
        int64_t x = (int64_t)chance_below(50);

        op->which = (int)chance_below(ACCOUNTS);
        op->other = (op->which + 1 + (int)chance_below(ACCOUNTS - 1)) % ACCOUNTS;
        op->value = s.account[op->which] - x;
        op->other_value = s.account[op->other] + x;
        rc = run(c, "UPDATE account SET v = v - %lld WHERE k = %d", (long long)x, op->which);
        if (rc == SQLITE_OK) {
            rc = run(c, "UPDATE account SET v = v + %lld WHERE k = %d", (long long)x, op->other);
        }
        break;
    }
    case OP_KIND_CLEAR:
        rc = run(c, "DELETE FROM item");
        break;
    default:
        break;
    }
    return rc == SQLITE_OK && op->kind != OP_KIND_NONE ? advance(c, op) : rc;
}

/* `least`: the state that a transaction which only read must have seen. */
static int commit(struct client *c, const struct op *op, bool savepoint, uint64_t least)
{
    bool only_read = op->kind == OP_KIND_NONE;
    int rc = run(c, "%s", savepoint ? "RELEASE outermost" : "COMMIT");

    if (rc == SQLITE_OK && only_read && op->script != NULL) {
        cells_check(op->script, true, "COMMIT of a transaction that only read");
    } else if (rc == SQLITE_OK && only_read) {
        history_check_read(c->machine, &op->read, c->seen_n > least ? c->seen_n : least, "COMMIT of a transaction that only read");
    }
    cover(COVERED_PROVISIONAL_FAILED, c->session.uncommitted && rc != SQLITE_OK);
    cover(rc == SQLITE_OK ? COVERED_ONLY_READ_COMMIT : COVERED_ONLY_READ_FAILED, c->session.uncommitted && only_read);
    return rc;
}

/* With transactions=immediate, only a fault can make a snapshot out of date. The setting needs the trace hook. */
static void check_deferred(struct client *c, const struct op *op, int rc)
{
    bool immediate = c->immediate && c->hooked;

    cover(immediate ? COVERED_IMMEDIATE : COVERED_DEFERRED, rc == SQLITE_OK);
    if (!immediate || !faults_none_yet()) {
        return;
    }
    cover(COVERED_IMMEDIATE_CALM, rc == SQLITE_OK);
    if (rc != SQLITE_OK && sqlite3_extended_errcode(c->db) == SQLITE_BUSY_SNAPSHOT) {
        char why[200];

        client_ask(c->db, "SELECT dust_status('connection_error')", why, sizeof why);
        violation("m%u: tx %llu fails with SQLITE_BUSY_SNAPSHOT, with transactions=immediate and without any fault: %s",
            c->machine->number, (unsigned long long)op->tx, why);
    }
}

static int transaction(struct client *c, struct op *op)
{
    bool deferred = chance(c->immediate ? 7000 : 3500), savepoint = deferred && chance(2500);
    bool reads_first = op->kind != OP_KIND_CELLS || chance(5000);
    uint64_t least = !deferred && c->level != CONSISTENCY_STALE ? history_acked() : 0;
    int rc = run(c, "%s", savepoint ? "SAVEPOINT outermost" : deferred ? "BEGIN" : "BEGIN IMMEDIATE");

    say(2, "m%u: tx %llu begins%s%s%s%s%s", c->machine->number, (unsigned long long)op->tx,
        savepoint ? " with SAVEPOINT" : deferred ? "" : " IMMEDIATE", c->immediate ? ", transactions=immediate" : "",
        c->session.speculative ? ", speculative_reads" : "", c->hooked ? "" : ", no hook", c->session.has_temp ? ", temp" : "");
    statements_begin(&c->session, op->script, !deferred || c->immediate);
    if (rc == SQLITE_OK) {
        rc = op->script != NULL ? cells_body(c, op, reads_first) : body(c, op);
    }
    if (rc == SQLITE_OK && sqlite3_get_autocommit(c->db) != 0) {
        violation("m%u: tx %llu has ended, although none of its statements failed", c->machine->number,
            (unsigned long long)op->tx);
    }
    if (rc == SQLITE_OK && chance(op->script != NULL ? 2500 : 200)) {
        /* The next operation finds this transaction's pages in SQLite's cache. */
        c->session.rolled_back = c->session.writing && machine_is_ahead(c->machine);
        c->at_once = true;
        if (op->script != NULL && chance(2500)) {
            statements_read_past_rollback(&c->session);
        }
        return SQLITE_ABORT; /* the caller rolls back */
    }
    if (rc == SQLITE_OK) {
        rc = commit(c, op, savepoint, least);
    }
    if (deferred && reads_first && op->kind != OP_KIND_NONE) {
        check_deferred(c, op, rc);
    }
    return rc;
}

/* One statement that commits by itself. */
static int insert_item(struct client *c, struct op *op)
{
    char sql[96];

    op->bytes = 1 + chance_below(op->script == NULL && chance(client_habits.large) ? client_habits.bytes : 40);
    if (op->script == NULL) {
        sqlite3_bind_int64(c->insert, 1, (sqlite3_int64)op->tx);
        sqlite3_bind_int64(c->insert, 2, (sqlite3_int64)op->bytes);
        return step_once(c->insert);
    }
    snprintf(sql, sizeof sql, "INSERT INTO item VALUES (%llu, randomblob(%llu))", (unsigned long long)op->tx,
        (unsigned long long)op->bytes);
    statements_begin(&c->session, op->script, true);
    return statements_insert_returning(&c->session, sql);
}

/* What became of it? On this machine, or on another one. */
static void ask_outcome(struct client *c, struct op *op)
{
    char sql[128], hex[VID_HEX_SIZE], answer[160];
    uint64_t position;

    vid_hex(&op->id, hex);
    if (chance(5000)) {
        snprintf(sql, sizeof sql, "SELECT dust_outcome('%s')", hex);
    } else {
        snprintf(sql, sizeof sql, "SELECT dust_outcome('%s', %llu)", hex, (unsigned long long)op->after);
    }
    task_set_note(NULL); /* it may write, for itself */
    if (!client_ask(c->db, sql, answer, sizeof answer)) {
        tally()->outcomes_open++;
        return;
    }
    say(2, "m%u: tx %llu: dust_outcome says %s", c->machine->number, (unsigned long long)op->tx, answer);
    if (strcmp(answer, "agreed") == 0) {
        tally()->outcomes_agreed++;
        if (!history_find(&op->id, &position)) {
            violation("m%u: dust_outcome says that tx %llu took effect, and it did not", c->machine->number,
                (unsigned long long)op->tx);
        }
    } else if (strcmp(answer, "void") == 0) {
        tally()->outcomes_void++;
        op_refused(op);
    } else {
        tally()->outcomes_open++;
    }
}

static void do_write(struct client *c, bool cells)
{
    static const enum op_kind kinds[] = {OP_KIND_ITEM, OP_KIND_ITEM, OP_KIND_ITEM, OP_KIND_COUNTER, OP_KIND_COUNTER,
        OP_KIND_LIST, OP_KIND_TRANSFER, OP_KIND_TRANSFER, OP_KIND_CLEAR, OP_KIND_NONE};
    enum op_kind kind = kinds[chance_below(sizeof kinds / sizeof kinds[0])];
    enum op_kind cells_kind = chance(1500) ? OP_KIND_ITEM : chance(3500) ? OP_KIND_NONE : OP_KIND_CELLS;
    struct op *op = op_new(cells ? cells_kind : kind == OP_KIND_CLEAR && chance(7000) ? OP_KIND_ITEM : kind);
    uint64_t acked_n;
    int rc, extended;

    if (locks_are_used) {
        locks_choose_token(c->machine, c->db, op, clients.finishing);
    }
    task_set_note(op);
    op->least = sees_all(c) ? history_acked() : 0;
    if (cells) {
        op->script = must(calloc(1, sizeof *op->script));
        op->script->least = least_to_see(c);
    }
    rc = op->kind == OP_KIND_ITEM ? insert_item(c, op) : transaction(c, op);
    extended = rc == SQLITE_OK ? SQLITE_OK : sqlite3_extended_errcode(c->db);
    if (rc != SQLITE_OK) {
        say(2, "m%u: tx %llu: %s (%d)", c->machine->number, (unsigned long long)op->tx, sqlite3_errmsg(c->db),
            extended);
        snprintf(c->complaint, sizeof c->complaint, "write: %s (%d)", sqlite3_errmsg(c->db), extended);
    }
    if (rc == SQLITE_OK) {
        op_acked(op);
        acked_n = op->kind != OP_KIND_NONE ? history_state_at(op->position) : 0;
        c->seen_n = acked_n > c->seen_n ? acked_n : c->seen_n;
        c->done = c->done || clients.finishing;
    } else {
        if (extended == SQLITE_IOERR_COMMIT_ATOMIC && op->staged) {
            op_unknown(op);
        } else {
            op_refused(op);
            tally()->refused++;
            locks_check_refusal(c->db, op, op->token != 0 ? extended : SQLITE_OK);
        }
    }
    if (sqlite3_get_autocommit(c->db) == 0) {
        run(c, "ROLLBACK");
    }
    task_set_note(NULL);
    if (op->fate == OP_REFUSED && !c->at_once) {
        task_sleep(chance_below(5 * MS_NS));
    }
    if (op->fate == OP_UNKNOWN && chance(7000)) {
        task_sleep(chance_below(500 * MS_NS));
        ask_outcome(c, op);
    }
}

/* Checks the answer of a write that changes nothing. It fails on a constraint if the state is at least `n`, and finds no row otherwise. */
static void check_answer(const struct client *c, int rc, uint64_t n, uint64_t least)
{
    cover(COVERED_CONSTRAINT, rc == SQLITE_CONSTRAINT);
    cover(COVERED_UNCHANGED, rc == SQLITE_OK);
    cover(COVERED_ANSWER_REPLACED, rc == SQLITE_INTERRUPT);
    if (rc == SQLITE_CONSTRAINT && history_n() < n) {
        violation("m%u: a constraint error comes from state %llu, which is not agreed", c->machine->number,
            (unsigned long long)n);
    }
    if (rc == SQLITE_OK && least >= n) {
        violation("m%u: a write finds no row of state %llu or later, and has to see %llu at least", c->machine->number,
            (unsigned long long)n, (unsigned long long)least);
    }
}

static void do_write_nothing(struct client *c)
{
    static const char *const begins[] = {"", "", "BEGIN", "BEGIN IMMEDIATE"};
    static const char *const conflicts[] = {"ABORT", "FAIL", "ROLLBACK"};
    uint64_t least = least_to_see(c);
    uint64_t n = chance(3000) ? history_acked() : history_n() + 1;
    int rc = run(c, "%s", begins[chance_below(4)]);

    if (rc == SQLITE_OK) {
        rc = run(c, "UPDATE OR %s head SET k = 2 WHERE n >= %llu", conflicts[chance_below(3)], (unsigned long long)n);
        check_answer(c, rc & 0xff, n, least);
    }
    if (sqlite3_get_autocommit(c->db) == 0) {
        run(c, "ROLLBACK");
    }
}

static void client_run(void *arg)
{
    struct client *c = arg;
    char text[160];

    while (!c->done) {
        unsigned writes = c->at_once ? 85 : client_habits.write;
        bool cells = c->at_once || chance_below(100) < client_habits.cells;

        c->at_once = false;
        if (c->db == NULL && !open_db(c)) {
            task_sleep(chance_between(20 * MS_NS, 200 * MS_NS));
            continue;
        }
        if (locks_are_used && !clients.finishing && chance(700)) {
            locks_take(c->machine);
        } else if (!clients.finishing && !c->session.speculative && chance(800)) {
            do_write_nothing(c);
        } else if (clients.finishing || chance_below(100) < writes) {
            do_write(c, cells);
        } else if (chance(9700)) {
            (cells ? do_read_cells : do_read)(c);
        } else if (chance(3000)) {
            client_ask(c->db, "SELECT dust_checkpoint()", text, sizeof text);
        } else {
            close_db(c);
        }
        c->session.rolled_back = c->session.rolled_back && c->at_once;
        c->pausing = true;
        if (client_habits.think_ns != 0 && !c->at_once && chance(7000)) {
            task_wait(c, world.now_ns + chance_below(client_habits.think_ns));
        } else if (cells && !c->at_once) { /* these seldom wait, and would make a seed slow */
            task_wait(c, world.now_ns + chance_below(15 * MS_NS));
        }
        c->pausing = false;
    }
    if (c->db != NULL) {
        close_db(c);
    }
    c->gone = true;
}

void client_spawn(struct machine *m, unsigned number)
{
    struct client *c = must(calloc(1, sizeof *c));

    for (unsigned i = 0; i < clients.n;) { /* those that have ended make room */
        if (clients.at[i]->gone) {
            clients.at[i] = clients.at[--clients.n];
        } else {
            i++;
        }
    }
    if (clients.n == CLIENTS_MAX) {
        stuck("more than %d clients", CLIENTS_MAX);
    }
    c->machine = m;
    c->life = m->life;
    c->number = number;
    clients.at[clients.n++] = c;
    task_spawn(m, "client", client_run, c);
}

void client_hurry(const struct machine *m, int slot)
{
    for (unsigned i = 0; i < clients.n; i++) {
        struct client *c = clients.at[i];

        if (c->machine == m && c->pausing) {
            c->at_once = true;
            statements_aim(&c->session, slot);
            task_wake(c);
        }
    }
}

void client_finish(void)
{
    clients.finishing = true;
}

unsigned client_left(void)
{
    unsigned n = 0;

    for (unsigned i = 0; i < clients.n; i++) {
        n += !clients.at[i]->gone;
    }
    return n;
}

const char *client_complaint(void)
{
    static char text[240];

    for (unsigned i = 0; i < clients.n; i++) {
        if (!clients.at[i]->gone) {
            snprintf(text, sizeof text, "m%u: %s", clients.at[i]->machine->number, clients.at[i]->complaint);
            return text;
        }
    }
    return "";
}

void client_machine_down(const struct machine *m)
{
    for (unsigned i = 0; i < clients.n; i++) {
        if (clients.at[i]->machine == m) {
            clients.at[i]->gone = true;
        }
    }
}
