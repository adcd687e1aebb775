/* `dust undo`: reverses one transaction of the archive, or the net change of a range of them, on the live cluster.
 *
 *   find the transactions (undo_choice.c) ─▶ restore and decode ─▶ BEGIN IMMEDIATE ─▶ write ─▶ COMMIT or ROLLBACK
 *
 * Invariants
 *   - The write lock is held only in the last three steps, and nothing is printed meanwhile: a pager could stall it.
 *   - It commits only with --apply, and without a conflict.
 *   - The SQL of its transaction begins with a mark (undo_marks.h). That keeps a second undo from inserting the rows
 *     again, which would be no conflict for rows that have got a new rowid.
 *   - One transaction that several HTTP requests share is reversed only with --all-requests.
 *
 * Failure cases
 *   - The command is killed, or loses the write lock: the transaction is rolled back as a whole.
 *   - The outcome of the commit is unknown: it says so, and exits with EXIT_UNKNOWN. It can safely be run again. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "tools/changes/undo/undo.h"
#include "tools/common/complain.h"
#include "tools/common/text.h"
#include "tools/dust/member_options.h"
#include "tools/dust/query.h"
#include "tools/dust/subcommands.h"
#include "tools/dust/undo_choice.h"
#include "tools/dust/undo_marks.h"

#define SUBJECT_SIZE 64

static int choose_url(const struct request *r, const char **url)
{
    if (r->n_urls == 0) {
        return complain(EXIT_USAGE, "`dust undo` needs the member's archive. Add --archive URL");
    }
    *url = r->urls[0];
    return EXIT_OK;
}

/* "5" or "5 to 9". Returns `out`. */
static const char *indexes_text(uint64_t first, uint64_t last, char out[SUBJECT_SIZE])
{
    if (first == last) {
        snprintf(out, SUBJECT_SIZE, "%" PRIu64, first);
    } else {
        snprintf(out, SUBJECT_SIZE, "%" PRIu64 " to %" PRIu64, first, last);
    }
    return out;
}

/* ---- earlier undos ---- */

static struct undo_mark own_mark(const struct session *s)
{
    return (struct undo_mark){
        .first = s->span.first.index, .last = s->span.last.index, .table = undo_mark_table(s->undo.set.only_table)};
}

/* Adds the undos that are in the member's log, and were not in the archive yet. Returns SQLite's code. */
static int add_recent_undos(const struct session *s, struct buffer *all)
{
    sqlite3_stmt *rows = NULL;
    char sql[320];
    int rc;

    snprintf(sql, sizeof sql,
        "SELECT min(idx), substr(statements, 1, %d) FROM temp.dust_log WHERE idx > %" PRIu64
        " AND instr(statements, '%s') = 1 AND ifnull(\"database\", 0) = %" PRIu64 " GROUP BY id ORDER BY 1",
        UNDO_MARK_SIZE, s->span.end, UNDO_MARK, s->live.database);
    rc = sqlite3_prepare_v2(s->db, sql, -1, &rows, NULL);
    while (rc == SQLITE_OK && sqlite3_step(rows) == SQLITE_ROW) {
        const char *text = (const char *)sqlite3_column_text(rows, 1);
        struct undo_mark m = undo_mark_read(text != NULL ? text : UNDO_MARK, (uint64_t)sqlite3_column_int64(rows, 0));

        rc = text != NULL && buffer_append(all, &m, sizeof m) ? SQLITE_OK : SQLITE_NOMEM;
    }
    return sqlite3_finalize(rows) == SQLITE_OK ? rc : SQLITE_ERROR;
}

static int refuse_second_undo(const struct undo_mark *own, const struct undo_mark *earlier, struct err *e)
{
    char indexes[SUBJECT_SIZE];
    bool is_one = earlier->first == earlier->last;

    err_set(e, DUST_EXISTS, "transaction%s %s %s been undone already, by transaction %" PRIu64 "%s", is_one ? "" : "s",
        indexes_text(earlier->first, earlier->last, indexes), is_one ? "has" : "have", earlier->index,
        earlier->table != 0 ? ", in one table" : "");
    if (own->first < earlier->first || own->last > earlier->last || (own->table == 0 && earlier->table != 0)) {
        err_add(e, ". Choose a range or a --table without %s, or undo transaction %" PRIu64 " first",
            is_one ? "it" : "them", earlier->index);
    }
    return DUST_EXISTS;
}

/* DUST_EXISTS: a part of the plan has been carried out already. */
static int check_not_undone(const struct session *s, struct err *e)
{
    const struct undo_mark own = own_mark(s), *earlier;
    struct buffer all = {.data = NULL};
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < s->span.n_undos; i++) {
        struct undo_mark m = undo_mark_read(s->span.undos[i].mark, s->span.undos[i].index);

        rv = buffer_append(&all, &m, sizeof m) ? DUST_OK : out_of_memory(e);
    }
    if (rv == DUST_OK && add_recent_undos(s, &all) != SQLITE_OK) {
        rv = err_set(e, DUST_IO, "cannot look for earlier undos in the member's log: %s", sqlite3_errmsg(s->db));
    }
    if (rv == DUST_OK) {
        earlier = undo_marks_find((struct undo_mark *)(void *)all.data, all.len / sizeof own, &own, &s->undo.set);
        rv = earlier != NULL ? refuse_second_undo(&own, earlier, e) : DUST_OK;
    }
    buffer_free(&all);
    return rv;
}

/* ---- the plan ---- */

static void print_plan(const struct changeset *c)
{
    if (c->only_table != NULL) {
        print_line("To undo it in %s, and leave the other tables as they are:", c->only_table);
    } else {
        print_line("To undo it:");
    }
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
    const char *table = v->settings->table;
    int rv = versions_restore(v, WANTED_INDEX, s->span.first.index - 1, s->span.last.index);
    struct undo_mark mark;
    struct err e;

    if (rv != EXIT_OK) {
        return rv;
    }
    if (v->before == NULL) {
        return complain(EXIT_FAILED, "%s has created the database. `dust drop` removes a database",
            s->is_range ? "the first transaction" : "the transaction");
    }
    if (table != NULL && versions_check_table(v, table, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s", e.text);
    }
    s->undo.set =
        (struct changeset){.from_path = v->after, .to_path = v->before, .temp_dir = v->dir, .only_table = table};
    mark = own_mark(s);
    undo_mark_write(&mark, s->mark);
    rv = undo_plan(&s->undo, &e);
    if (rv == DUST_REFUSED && s->span.n > 1) {
        return complain(EXIT_FAILED,
            "a range is undone like one transaction, and %s. Or choose a range or a --table without that change; `dust "
            "history --table` shows where it is",
            e.text);
    }
    return rv == DUST_OK ? EXIT_OK : complain(EXIT_FAILED, "%s", e.text);
}

static int print_sql(struct session *s)
{
    struct err e;

    if (undo_print(&s->undo, s->db, s->mark, &s->outcome, &e) == DUST_OK) {
        if (s->outcome.n_conflicts != 0) {
            complain(EXIT_OK, "the undo has conflicts, such as %s. The script changes nothing until you edit it",
                s->outcome.conflicts[0]);
        }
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
    const char *table = s->undo.set.only_table;
    uint64_t first = s->span.first.index, last = s->span.last.index;
    char indexes[SUBJECT_SIZE];
    bool is_one = first == last;

    if (o->rebuilt != 0) {
        print_line("  rebuild %u full-text index%s", o->rebuilt, o->rebuilt == 1 ? "" : "es");
    }
    if (o->new_rowids != 0) {
        print_line("  give %" PRIu64 " row%s a new rowid, because the old one has been taken since", o->new_rowids,
            o->new_rowids == 1 ? "" : "s");
    }
    if (s->versions.settings->applies) {
        print_line("Transaction%s %s %s undone%s%s.", is_one ? "" : "s", indexes_text(first, last, indexes),
            is_one ? "is" : "are", table != NULL ? " in the table " : "", table != NULL ? table : "");
    } else if (s->is_range) {
        print_line("There are no conflicts. Nothing was changed: to undo exactly this range, run this with --since "
                   "%" PRIu64 " --index %" PRIu64 " --apply.",
            s->span.after, last);
    } else {
        print_line("There are no conflicts. Nothing was changed: to undo it, run this with --index %" PRIu64
                   " --apply%s.",
            last, s->span.last.requests != 0 ? " --all-requests" : "");
    }
}

static int write_undo(struct session *s)
{
    struct err e;
    int rv = undo_set_up(s->db, &e);

    if (rv == DUST_OK && sqlite3_exec(s->db, "BEGIN IMMEDIATE", NULL, NULL, NULL) != SQLITE_OK) {
        return complain_sql(s->db, s->path);
    }
    rv = rv == DUST_OK ? undo_write(&s->undo, s->db, s->mark, &s->outcome, &e) : rv;
    if (rv == DUST_OK && s->outcome.new_rowids != 0) {
        rv = check_not_undone(s, &e); /* by another command, meanwhile */
    }
    if (rv != DUST_OK || s->outcome.n_conflicts != 0 || !s->versions.settings->applies) {
        sqlite3_exec(s->db, "ROLLBACK", NULL, NULL, NULL);
    } else if (sqlite3_exec(s->db, "COMMIT", NULL, NULL, NULL) != SQLITE_OK) {
        return complain_sql(s->db, s->path);
    }
    if (rv != DUST_OK) {
        return complain(rv == DUST_BUSY ? EXIT_BUSY : EXIT_FAILED, "%s: %s. Nothing was changed", s->path, e.text);
    }
    if (s->outcome.n_conflicts != 0) {
        return report_conflicts(&s->outcome);
    }
    report_success(s);
    return EXIT_OK;
}

/* Without --apply and --sql it only warns, so that the plan can be looked at. */
static int check_batch(const struct session *s)
{
    const struct archive_settings *flags = s->versions.settings;
    const struct archived_transaction *t = &s->span.last;
    char text[ERR_TEXT_MAX];

    if (s->is_range || t->requests == 0 || flags->all_requests) {
        return EXIT_OK;
    }
    snprintf(text, sizeof text,
        "transaction %" PRIu64 " holds %u HTTP requests that were committed together, and they cannot be undone one by "
        "one. `dust diff --index %" PRIu64 " --rows` shows their rows. To undo all of them, add --all-requests",
        t->index, t->requests, t->index);
    if (!flags->applies && !flags->prints_sql) {
        return complain_warning(EXIT_OK, "%s", text);
    }
    if (flags->applies) {
        print_plan(&s->undo.set);
    }
    return complain(EXIT_FAILED, "%s. Nothing was changed", text);
}

static int carry_out(struct session *s)
{
    const struct archive_settings *flags = s->versions.settings;
    struct err e;
    int rv = check_batch(s);

    if (rv != EXIT_OK) {
        return rv;
    }
    if (check_not_undone(s, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s. Nothing was changed", e.text);
    }
    if (flags->prints_sql) {
        return print_sql(s);
    }
    if (!undo_has_work(&s->undo)) {
        print_line("%s changed no row and no definition%s%s, so there is nothing to undo.",
            s->span.n > 1 ? "Taken together they have" : "It has", flags->table != NULL ? " of " : "",
            flags->table != NULL ? flags->table : "");
        return EXIT_OK;
    }
    print_plan(&s->undo.set);
    return write_undo(s);
}

static int undo_chosen(struct session *s)
{
    int rv;

    if (s->span.n == 0) {
        return complain(EXIT_FAILED,
            "the database has no transaction after index %" PRIu64 " and up to index %" PRIu64
            ", so there is nothing to undo. `dust history` lists the transactions",
            s->span.after, s->span.up_to);
    }
    rv = make_plan(s);
    return rv == EXIT_OK ? carry_out(s) : rv;
}

int run_undo(struct request *r)
{
    struct session s = {.request = r};
    const char *url = NULL;
    int rv = choose_url(r, &url);

    /* The mark has to be recorded, also on a member that records no SQL. The values are bound, and stay out of it. */
    rv = rv == EXIT_OK ? member_options_set(r, option_named("statements"), "text") : rv;
    rv = rv == EXIT_OK ? versions_begin(r, url, &s.versions) : rv;
    rv = rv == EXIT_OK ? undo_choose(&s) : rv;
    rv = rv == EXIT_OK ? undo_chosen(&s) : rv;
    undo_free(&s.undo);
    undo_choice_free(&s);
    versions_end();
    return rv;
}
