/* See statements.h.
 *
 * Each row of `cell` has its own page, and the value of one row lies on an overflow page. Writes prefer the low keys,
 * so that some pages nearly always have an uncommitted change and others seldom do. The other slots are a table with
 * one row (`copy`), two fields of page 1, and a number in the text of a view. */
#include "tests/sim/statements.h"

#include <stdarg.h>
#include <stdio.h>

#include "tests/sim/machine.h"
#include "tests/sim/sched.h"
#include "tests/sim/world.h"

#define SQL_SIZE 400
#define VIEW_SQL "CREATE VIEW label AS SELECT %lld AS v FROM cell WHERE k = %d"

/* What the rows of a statement are. */
struct query {
    enum covered kind;
    enum action action; /* ACTION_READ or ACTION_READ_ODD */
    int slot;           /* of the first row */
    int stride;         /* from the slot of one row to that of the next */
    bool first_only;    /* the statement is reset after its first row */
};

static int __attribute__((format(printf, 2, 3))) run(sqlite3 *db, const char *fmt, ...)
{
    char sql[SQL_SIZE];
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(sql, sizeof sql, fmt, ap);
    va_end(ap);
    say(2, "m%u: %s", task_machine()->number, sql);
    return sqlite3_exec(db, sql, NULL, NULL, NULL);
}

int statements_make_tables(sqlite3 *db)
{
    int rc = run(db,
        "CREATE TABLE cell(k INTEGER PRIMARY KEY, pad BLOB, v INTEGER);"
        "CREATE TABLE copy(k INTEGER PRIMARY KEY, v INTEGER); INSERT INTO copy VALUES (0, 0);" VIEW_SQL,
        0LL, CELLS - 1);

    for (int k = 0; k < CELLS && rc == SQLITE_OK; k++) {
        rc = run(db, "INSERT INTO cell SELECT %d, zeroblob(page_size * %d / 10), %lld FROM pragma_page_size", k,
            k == 1 ? 16 : 6, CELL_BEGIN);
    }
    return rc;
}

int statements_make_temp(struct session *s)
{
    s->has_temp = true;
    return run(s->db, "PRAGMA temp_store=MEMORY; CREATE TEMP TABLE scratch(k INTEGER PRIMARY KEY, v INTEGER)");
}

void statements_aim(struct session *s, int slot)
{
    s->next_slot = slot;
    if (slot < CELLS) {
        s->cell = slot;
    }
}

void statements_begin(struct session *s, struct script *script, bool writing)
{
    s->script = script;
    s->writing = writing;
    s->written = 0;
    s->changed = s->uncommitted = false;
}

/* ---- reading ---- */

/* Records and checks one value. `was_ahead`: the member had an uncommitted version before the row was asked for. */
static void got(struct session *s, const struct query *q, int row, int64_t value, bool was_ahead, const char *sql)
{
    bool returning = q->kind == COVERED_RETURNING;
    struct step step = {.action = q->action,
        .slot = q->slot + row * q->stride,
        .value = value,
        .provisional = returning || (s->speculative && s->writing)};

    say(2, "m%u: %s gives %lld", task_machine()->number, sql, (long long)value);
    cells_record(s->script, step);
    cover(q->kind, q->kind != COVERED_NO_ROW || value == 0);
    if (step.provisional) {
        if (!s->uncommitted && !cells_committed(s->script, true)) {
            s->uncommitted = true;
            cover(returning ? COVERED_RETURNING_UNCOMMITTED : COVERED_SPECULATIVE_UNCOMMITTED, true);
        }
        return;
    }
    cells_check(s->script, false, sql);
    cover(COVERED_OWN_WRITE, (s->written >> step.slot & 1) != 0);
    cover(COVERED_OUTSIDE, s->speculative);
    cover(COVERED_AFTER_ROLLBACK, s->rolled_back);
    if (s->writing && was_ahead) {
        bool waited = !machine_is_ahead(task_machine());

        cover(waited ? COVERED_WAIT : COVERED_NO_WAIT, true);
        cover(COVERED_WAIT_IN_SCAN, waited && row > 0);
    }
}

static int __attribute__((format(printf, 3, 4))) ask(struct session *s, struct query q, const char *fmt, ...)
{
    sqlite3_stmt *stmt = NULL;
    char sql[SQL_SIZE];
    va_list ap;
    int rc, rows = 0;

    va_start(ap, fmt);
    vsnprintf(sql, sizeof sql, fmt, ap);
    va_end(ap);
    rc = sqlite3_prepare_v2(s->db, sql, -1, &stmt, NULL);
    if (rc != SQLITE_OK) {
        return rc;
    }
    do {
        bool was_ahead = machine_is_ahead(task_machine());

        rc = sqlite3_step(stmt);
        if (rc == SQLITE_ROW) {
            got(s, &q, rows++, sqlite3_column_int64(stmt, 0), was_ahead, sql);
        } else if (rc == SQLITE_DONE && rows == 0 && q.action == ACTION_READ_ODD) {
            got(s, &q, rows++, 0, was_ahead, sql);
        }
    } while (rc == SQLITE_ROW && !q.first_only);
    if (rc == SQLITE_DONE && rows != (q.stride != 0 ? CELLS : 1)) {
        violation("m%u, %s: returns %d rows", task_machine()->number, sql, rows);
    }
    return sqlite3_finalize(stmt);
}

static int scan(struct session *s, bool descending)
{
    struct query q = {.kind = COVERED_SCAN, .slot = descending ? CELLS - 1 : 0, .stride = descending ? -1 : 1};

    return ask(s, q, "SELECT v FROM cell ORDER BY k%s", descending ? " DESC" : "");
}

static int read_slot(struct session *s, int slot)
{
    struct query q = {.kind = COVERED_BY_KEY, .slot = slot, .first_only = chance(3000)};

    switch (slot) {
    case SLOT_COPY:
        q.kind = (s->written >> SLOT_COPY & 1) != 0 ? COVERED_COPY : COVERED_BY_KEY;
        return ask(s, q, "SELECT v FROM copy");
    case SLOT_USER_VERSION:
        q.kind = COVERED_HEADER;
        return ask(s, q, "%s", chance(5000) ? "PRAGMA user_version" : "SELECT * FROM pragma_user_version");
    case SLOT_VIEW:
        q.kind = COVERED_SCHEMA;
        return ask(s, q, "SELECT v FROM label");
    case SLOT_PAGE_COUNT:
        q.kind = COVERED_PAGE_COUNT;
        return ask(s, q, "PRAGMA page_count");
    default:
        return ask(s, q, "SELECT v FROM cell WHERE k = %d", slot);
    }
}

static int read_through_temp(struct session *s, int cell)
{
    int rc = run(s->db, "REPLACE INTO temp.scratch SELECT 0, v FROM cell WHERE k = %d", cell);

    return rc != SQLITE_OK ? rc : ask(s, (struct query){.kind = COVERED_TEMP, .slot = cell}, "SELECT v FROM scratch");
}

int statements_read(struct session *s)
{
    uint64_t dice = chance_below(100);
    int aimed = s->next_slot;

    s->next_slot = 0;
    if (aimed >= CELLS && !(aimed == SLOT_PAGE_COUNT && s->changed)) {
        return read_slot(s, aimed);
    }
    if (chance(4000)) {
        s->cell = (int)chance_below(CELLS);
    }
    if ((s->written >> SLOT_COPY & 1) != 0 && chance(6000)) {
        return read_slot(s, SLOT_COPY);
    }
    if (dice < 15) {
        return scan(s, chance(7000));
    }
    if (dice < 30) {
        struct query q = {.kind = COVERED_NO_ROW, .action = ACTION_READ_ODD, .slot = s->cell};

        return ask(s, q, "SELECT 1 FROM cell WHERE k = %d AND v %% 2 = 1", s->cell);
    }
    if (dice < 50) { /* the model does not know how the transaction's own writes change the page count */
        return read_slot(s, (int)chance_between(SLOT_COPY, s->changed ? SLOT_VIEW : SLOT_PAGE_COUNT));
    }
    return dice < 70 && s->has_temp ? read_through_temp(s, s->cell) : read_slot(s, s->cell);
}

int statements_read_all(sqlite3 *db, uint64_t least)
{
    struct script script = {.least = least};
    struct session s = {.db = db, .script = &script};
    int rc = scan(&s, false);

    for (int slot = CELLS; slot < SLOTS && rc == SQLITE_OK; slot++) {
        rc = read_slot(&s, slot);
    }
    return rc;
}

void statements_read_past_rollback(struct session *s)
{
    struct script script = {.least = s->script->least};
    sqlite3_stmt *stmt = NULL;

    if (sqlite3_prepare_v2(s->db, "SELECT k FROM cell ORDER BY k DESC", -1, &stmt, NULL) == SQLITE_OK &&
        sqlite3_step(stmt) == SQLITE_ROW && run(s->db, "ROLLBACK") == SQLITE_OK) {
        statements_begin(s, &script, false);
        cover(COVERED_PAST_ROLLBACK, read_slot(s, s->cell) == SQLITE_OK);
        s->script = NULL;
    }
    sqlite3_finalize(stmt);
}

/* ---- writing ---- */

/* A failed statement ends its transaction, so a write can be recorded before it runs. */
static void will_write(struct session *s, enum action action, int slot, int64_t value)
{
    cells_record(s->script, (struct step){.action = action, .slot = slot, .value = value});
    s->written |= 1U << (action == ACTION_COPY ? SLOT_COPY : slot);
}

int statements_write(struct session *s)
{
    uint64_t dice = chance_below(100);
    long long value = (long long)chance_between(1, 1U << 30);

    s->writing = s->changed = true;
    if (chance(5000)) {
        s->cell = (int)chance_below(1 + chance_below(CELLS));
    }
    if (dice < 15) {
        will_write(s, ACTION_COPY, s->cell, 0);
        return run(s->db, "REPLACE INTO copy SELECT 0, v FROM cell WHERE k = %d", s->cell);
    }
    if (dice < 23) {
        return run(s->db,
            "SAVEPOINT undone; UPDATE cell SET v = v + 1 WHERE k = %d; ROLLBACK TO undone; RELEASE undone", s->cell);
    }
    if (dice < 28) {
        will_write(s, ACTION_SET, SLOT_USER_VERSION, value);
        return run(s->db, "PRAGMA user_version = %lld", value);
    }
    if (dice < 42 && s->changes_schema) {
        will_write(s, ACTION_SET, SLOT_VIEW, value);
        return run(s->db, "DROP VIEW label; " VIEW_SQL, value, CELLS - 1);
    }
    will_write(s, ACTION_ADD, s->cell, value);
    if (dice < 70) {
        return run(s->db, "UPDATE cell SET v = v + %lld WHERE k = %d", value, s->cell);
    }
    return ask(s, (struct query){.kind = COVERED_RETURNING, .slot = s->cell},
        "UPDATE cell SET v = v + %lld WHERE k = %d RETURNING v", value, s->cell);
}

int statements_write_in_scan(struct session *s)
{
    static const char sql[] = "SELECT v FROM cell ORDER BY k DESC";
    const struct query q = {.kind = COVERED_SCAN, .slot = CELLS - 1, .stride = -1};
    sqlite3_stmt *stmt = NULL;
    int rc = sqlite3_prepare_v2(s->db, sql, -1, &stmt, NULL);

    for (int row = 0; row < CELLS && rc == SQLITE_OK && sqlite3_step(stmt) == SQLITE_ROW; row++) {
        got(s, &q, row, sqlite3_column_int64(stmt, 0), false, sql);
        if (row == 0) {
            s->writing = s->changed = true;
            s->cell = (int)chance_below(CELLS - 1);
            will_write(s, ACTION_ADD, s->cell, 2);
            rc = run(s->db, "UPDATE cell SET v = v + 2 WHERE k = %d", s->cell);
            cover(COVERED_WRITE_IN_SCAN, rc == SQLITE_OK);
            if (rc == SQLITE_OK && chance(5000)) { /* reads every page into SQLite's cache, and changes none */
                rc = run(s->db, "DELETE FROM cell WHERE v < 0");
            }
        }
    }
    return sqlite3_finalize(stmt) == SQLITE_OK ? rc : SQLITE_ABORT;
}

int statements_insert_returning(struct session *s, const char *insert)
{
    struct query q = {.kind = COVERED_RETURNING, .first_only = chance(5000)};

    q.slot = s->cell = (int)chance_below(2);
    return ask(s, q, "%s RETURNING (SELECT v FROM cell WHERE k = %d)", insert, s->cell);
}
