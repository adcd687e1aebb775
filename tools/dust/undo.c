/* `dust undo`: reverses one transaction of the archive on the live cluster.
 *
 *   wait for the archive ─▶ find the transaction ─▶ restore and decode ─▶ BEGIN IMMEDIATE ─▶ write ─▶ COMMIT or ROLLBACK
 *
 * Invariants
 *   - The write lock is held only in the last three steps, and nothing is printed meanwhile: a pager could stall it.
 *   - It commits only with --apply, and without a conflict.
 *   - The SQL of its transaction begins with UNDO_MARK. That keeps a second undo from inserting the rows again, which
 *     would be no conflict for rows that have got a new rowid.
 *
 * Failure cases
 *   - The archive is behind, so a text could match an older transaction: it waits, and then refuses.
 *   - The command is killed, or loses the write lock: the transaction is rolled back as a whole.
 *   - The outcome of the commit is unknown: it says so, and exits with EXIT_UNKNOWN. It can safely be run again. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "tools/changes/diff/script.h"
#include "tools/changes/undo/undo.h"
#include "tools/common/complain.h"
#include "tools/common/text.h"
#include "tools/dust/archive_library.h"
#include "tools/dust/checkpoint_status.h"
#include "tools/dust/connect.h"
#include "tools/dust/member_options.h"
#include "tools/dust/query.h"
#include "tools/dust/subcommands.h"
#include "tools/dust/versions.h"
#include "vfs/util/clock.h"
#include "vfs/util/typed.h"

#define ARCHIVE_LOOK_MS 200
#define QUIET_WAIT_MS 3000
#define MARK_SIZE 48

struct session {
    const struct request *request;
    const char *path;
    sqlite3 *db;
    struct node_version live;
    char *name; /* of the database; NULL if the member has only one */
    struct versions versions;
    char mark[MARK_SIZE];
    struct undo undo;
    struct undo_outcome outcome;
};

/* ---- the command line ---- */

static int choose_url(const struct request *r, const char **url)
{
    if (r->n_urls == 0) {
        return complain(EXIT_USAGE, "`dust undo` needs the member's archive. Add --archive URL");
    }
    *url = r->urls[0];
    return EXIT_OK;
}

static int read_flags(struct session *s)
{
    const struct request *r = s->request;
    struct restore_request *wanted = &s->versions.request;

    s->path = r->args[0];
    if ((r->n == 2) + (wanted->wanted != WANTED_END) != 1) {
        return complain(EXIT_USAGE,
            "choose one transaction, either with --index N or with a part of its SQL. `dust history` lists them");
    }
    if (r->n == 2) {
        wanted->wanted = WANTED_BEFORE;
        wanted->text = r->args[1];
    }
    if (wanted->wanted == WANTED_BEFORE && typed_is_blank(wanted->text)) {
        return complain(EXIT_USAGE, "the text of the statement is empty");
    }
    if (s->versions.settings->applies && s->versions.settings->prints_sql) {
        return complain(EXIT_USAGE, "--sql only prints the statements: leave out either it or --apply");
    }
    return EXIT_OK;
}

/* ---- finding the transaction ---- */

/* A linearizable read makes sure that the member has the transaction, wherever that was written. */
static int open_live(struct session *s)
{
    const struct archive_api *api;
    struct err e;
    int rv = open_to_read(s->request, s->path, false, &s->db);

    rv = rv == EXIT_OK ? archive_library_api(&api) : rv;
    if (rv != EXIT_OK) {
        return rv;
    }
    if (is_checkpoint_only(s->db)) {
        return complain(EXIT_FAILED, "%s: run `dust undo` as a user who may write to the database", s->path);
    }
    if (sqlite3_exec(s->db,
            "PRAGMA dust_consistency = linearizable; PRAGMA user_version; "
            "PRAGMA dust_consistency = local",
            NULL, NULL, NULL) != SQLITE_OK) {
        return complain_sql(s->db, s->path);
    }
    if (api->database_head(s->db, &s->live, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s: %s", s->path, e.text);
    }
    s->name = one_text(s->db, "SELECT dust_status('database')", NULL);
    s->versions.request.database = s->live.is_shared ? s->name : NULL;
    s->versions.request.database_id = &s->live.database;
    return EXIT_OK;
}

static int await_archive(struct session *s)
{
    struct restore_request *wanted = &s->versions.request;
    uint64_t needed = wanted->wanted == WANTED_INDEX && wanted->value < s->live.index ? wanted->value : s->live.index;
    uint64_t began = clock_ms();
    struct archive_end end;
    struct err e;

    for (bool has_told = false;; sqlite3_sleep(ARCHIVE_LOOK_MS)) {
        if (s->versions.module->find_end(&wanted->from, &s->live.cluster, &end, &e) != DUST_OK) {
            return archive_complain(wanted->from.url, &e);
        }
        if (end.index >= needed || vid_equal(&end.head, &s->live.id)) {
            wanted->generation = end.generation;
            return EXIT_OK;
        }
        if (clock_ms() - began >= (uint64_t)s->request->timeout_ms) {
            return complain(EXIT_BUSY,
                "the archive ends at index %" PRIu64 ", before %" PRIu64 ", so it may lack the transaction. Run `dust "
                "archive %s --to %s --once`, and try again",
                end.index, needed, s->path, wanted->from.url);
        }
        if (!has_told && clock_ms() - began >= QUIET_WAIT_MS) {
            complain(EXIT_OK, "waiting for the archive, which ends at index %" PRIu64 ", to reach %" PRIu64, end.index,
                needed);
            has_told = true;
        }
    }
}

/* Follows the undos that are in the member's log, and were not in the archive yet. */
static uint64_t undone_by(const struct session *s)
{
    const struct found_transaction *f = &s->versions.found;
    uint64_t undo = f->undone_by, last = undo;
    sqlite3_stmt *rows = NULL;
    char sql[256];

    snprintf(sql, sizeof sql,
        "SELECT min(idx), CAST(substr(statements, %zu) AS INTEGER) FROM temp.dust_log WHERE idx > %" PRIu64
        " AND instr(statements, '%s') = 1 GROUP BY id ORDER BY 1",
        sizeof UNDO_MARK, f->end, UNDO_MARK);
    sqlite3_prepare_v2(s->db, sql, -1, &rows, NULL);
    while (sqlite3_step(rows) == SQLITE_ROW) {
        uint64_t index = (uint64_t)sqlite3_column_int64(rows, 0), undoes = (uint64_t)sqlite3_column_int64(rows, 1);

        if (undoes == f->transaction.index || (undoes == last && last != 0)) {
            undo = undoes == f->transaction.index || undo == 0 ? index : 0;
            last = index;
        }
    }
    sqlite3_finalize(rows);
    return undo;
}

static int complain_undone(const struct session *s, uint64_t undo)
{
    return complain(EXIT_FAILED,
        "transaction %" PRIu64 " has been undone already, by transaction %" PRIu64 ". Nothing was changed",
        s->versions.found.transaction.index, undo);
}

static int find_transaction(struct session *s)
{
    const struct archived_transaction *t = &s->versions.found.transaction;
    int rv = await_archive(s);
    uint64_t undo;

    rv = rv == EXIT_OK ? versions_find(&s->versions, true) : rv;
    if (rv != EXIT_OK) {
        return rv;
    }
    if (t->database != s->live.database) {
        return complain(EXIT_FAILED, "transaction %" PRIu64 " is of another database, %s. Name that one instead of %s",
            t->index, t->name[0] != '\0' ? t->name : "the member's first", s->path);
    }
    snprintf(s->mark, sizeof s->mark, UNDO_MARK "%" PRIu64 " */", t->index);
    versions_print_transaction(
        &s->versions, s->versions.settings->prints_sql ? "-- Undo of transaction" : "Transaction");
    fflush(stdout);
    undo = s->versions.settings->prints_sql ? 0 : undone_by(s);
    return undo != 0 ? complain_undone(s, undo) : EXIT_OK;
}

/* ---- the plan ---- */

static void print_plan(const struct changeset *c)
{
    print_line("To undo it:");
    for (size_t i = 0; i < c->from.n; i++) {
        if (changeset_drops(c, &c->from.at[i])) {
            print_line("  drop %s %s", c->from.at[i].type, c->from.at[i].name);
        }
    }
    for (size_t i = 0; i < c->to.n; i++) {
        if (changeset_creates(c, &c->to.at[i])) {
            print_line("  create %s %s", c->to.at[i].type, c->to.at[i].name);
        }
    }
    for (const struct changed_table *t = c->tables; t != c->tables + c->n_tables; t++) {
        if (!t->is_dropped && !table_is_prefilled(t)) {
            print_line("  %s: %" PRIu64 " to insert, %" PRIu64 " to update, %" PRIu64 " to delete", t->name,
                t->rows.inserts, t->rows.updates, t->rows.deletes);
        }
    }
    for (size_t i = 0; i < N_PRAGMAS; i++) {
        if (c->from.pragmas[i] != c->to.pragmas[i]) {
            print_line("  set %s to %d", pragma_names[i], c->to.pragmas[i]);
        }
    }
    fflush(stdout);
}

static int make_plan(struct session *s)
{
    struct versions *v = &s->versions;
    uint64_t index = v->found.transaction.index;
    int rv = versions_restore(v, WANTED_INDEX, index - 1, index);
    struct err e;

    if (rv == EXIT_OK && v->before == NULL) {
        return complain(EXIT_FAILED, "the transaction has created the database. `dust drop` removes a database");
    }
    s->undo.set = (struct changeset){.from_path = v->after, .to_path = v->before, .temp_dir = v->dir};
    return rv == EXIT_OK && undo_plan(&s->undo, &e) != DUST_OK ? complain(EXIT_FAILED, "%s", e.text) : rv;
}

static int print_sql(struct session *s)
{
    struct err e;

    print_line("-- Rows that have changed since are skipped. Foreign keys and the contents of dropped tables are not "
               "checked.");
    if (script_print(&s->undo.set, &e) == DUST_OK) {
        return EXIT_OK;
    }
    return e.code == DUST_CLOSED ? EXIT_FAILED : complain(EXIT_FAILED, "%s", e.text); /* main() reports the first */
}

/* ---- the transaction ---- */

static int report_conflicts(const struct undo_outcome *o)
{
    print_line("Conflicts:");
    for (uint64_t i = 0; i < o->n_conflicts && i < CONFLICTS_KEPT; i++) {
        print_line("  %s", o->conflicts[i]);
    }
    if (o->n_conflicts > CONFLICTS_KEPT) {
        print_line("  and %" PRIu64 " more", o->n_conflicts - CONFLICTS_KEPT);
    }
    fflush(stdout);
    return complain(EXIT_FAILED,
        "the undo has %" PRIu64 " conflict%s, so nothing was changed. Undo the later transactions first, or print the "
        "statements with --sql and edit them",
        o->n_conflicts, o->n_conflicts == 1 ? "" : "s");
}

static void report_success(const struct session *s)
{
    const struct undo_outcome *o = &s->outcome;

    if (o->rebuilt != 0) {
        print_line("  rebuild %u full-text index%s", o->rebuilt, o->rebuilt == 1 ? "" : "es");
    }
    if (o->new_rowids != 0) {
        print_line("  give %" PRIu64 " row%s a new rowid, because the old one has been taken since", o->new_rowids,
            o->new_rowids == 1 ? "" : "s");
    }
    if (s->versions.settings->applies) {
        print_line("Transaction %" PRIu64 " is undone.", s->versions.found.transaction.index);
    } else {
        print_line("There are no conflicts. Nothing was changed: to undo it, run this with --index %" PRIu64
                   " --apply.",
            s->versions.found.transaction.index);
    }
}

static int write_undo(struct session *s)
{
    uint64_t undo;
    struct err e;
    int rv = undo_set_up(s->db, &e);

    if (rv == DUST_OK && sqlite3_exec(s->db, "BEGIN IMMEDIATE", NULL, NULL, NULL) != SQLITE_OK) {
        return complain_sql(s->db, s->path);
    }
    rv = rv == DUST_OK ? undo_write(&s->undo, s->db, s->mark, &s->outcome, &e) : rv;
    undo = rv == DUST_OK && s->outcome.new_rowids != 0 ? undone_by(s) : 0; /* by another command, meanwhile */
    if (rv != DUST_OK || undo != 0 || s->outcome.n_conflicts != 0 || !s->versions.settings->applies) {
        sqlite3_exec(s->db, "ROLLBACK", NULL, NULL, NULL);
    } else if (sqlite3_exec(s->db, "COMMIT", NULL, NULL, NULL) != SQLITE_OK) {
        return complain_sql(s->db, s->path);
    }
    if (rv != DUST_OK) {
        return complain(rv == DUST_BUSY ? EXIT_BUSY : EXIT_FAILED, "%s: %s. Nothing was changed", s->path, e.text);
    }
    if (undo != 0 || s->outcome.n_conflicts != 0) {
        return undo != 0 ? complain_undone(s, undo) : report_conflicts(&s->outcome);
    }
    report_success(s);
    return EXIT_OK;
}

static int carry_out(struct session *s)
{
    if (s->versions.settings->prints_sql) {
        return print_sql(s);
    }
    if (!undo_has_work(&s->undo)) {
        print_line("It has changed no row and no definition, so there is nothing to undo.");
        return EXIT_OK;
    }
    print_plan(&s->undo.set);
    return write_undo(s);
}

int run_undo(struct request *r)
{
    struct session s = {.request = r};
    const char *url = NULL;
    int rv = choose_url(r, &url);

    /* The mark has to be recorded, also on a member that records no SQL. The values are bound, and stay out of it. */
    rv = rv == EXIT_OK ? member_options_set(r, option_named("statements"), "text") : rv;
    rv = rv == EXIT_OK ? versions_begin(r, url, &s.versions) : rv;
    rv = rv == EXIT_OK ? read_flags(&s) : rv;
    rv = rv == EXIT_OK ? open_live(&s) : rv;
    rv = rv == EXIT_OK ? find_transaction(&s) : rv;
    rv = rv == EXIT_OK ? make_plan(&s) : rv;
    rv = rv == EXIT_OK ? carry_out(&s) : rv;
    undo_free(&s.undo);
    sqlite3_free(s.name);
    sqlite3_close(s.db);
    versions_end();
    return rv;
}
