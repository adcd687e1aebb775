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
 *   - The outcome of the commit is unknown: it says so, and exits with EXIT_UNKNOWN. It can safely be run again.
 *   - A range of several databases takes a transaction in each. All are tried first. If one fails even so, the earlier ones stay
 *     undone, and the output names them. */
#include <inttypes.h>

#include "tools/dust/changes/subcommands.h"
#include "tools/dust/changes/undo/undo.h"
#include "tools/dust/changes/undo_choice.h"
#include "tools/dust/changes/undo_marks.h"
#include "tools/dust/cli/member_options.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/any_schema.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/text.h"

#define SUBJECT_SIZE 64

/* "a" or "a, b". The result lasts until the next call. */
static const char *tables_text(const struct selection *tables)
{
    static char text[4096];
    size_t n = 0;

    text[0] = '\0';
    for (unsigned i = 0; i < tables->n && n < sizeof text; i++) {
        n += (size_t)snprintf(text + n, sizeof text - n, "%s%s", i != 0 ? ", " : "", tables->items[i]);
    }
    return text;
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
        uint64_t index = (uint64_t)sqlite3_column_int64(rows, 0);

        rc = text != NULL && undo_marks_read(text, index, all) ? SQLITE_OK : SQLITE_NOMEM;
    }
    return sqlite3_finalize(rows) == SQLITE_OK ? rc : SQLITE_ERROR;
}

static int refuse_second_undo(const struct undo_mark *own, const struct undo_mark *earlier, struct err *e)
{
    char indexes[SUBJECT_SIZE];
    bool is_one = earlier->first == earlier->last;

    err_set(e, DUST_EXISTS, "transaction%s %s %s been undone already, by transaction %" PRIu64 "%s", is_one ? "" : "s",
        indexes_text(earlier->first, earlier->last, indexes), is_one ? "has" : "have", earlier->index,
        earlier->table != 0 ? ", in at least one of the tables" : "");
    if (own->first < earlier->first || own->last > earlier->last || (own->table == 0 && earlier->table != 0)) {
        err_add(e, ". Choose a range or a --table without %s, or undo transaction %" PRIu64 " first",
            is_one ? "it" : "them", earlier->index);
    }
    return DUST_EXISTS;
}

/* `table` is NULL for all of them. */
static int check_table_not_undone(const struct session *s, const char *table, struct buffer *all, struct err *e)
{
    const struct undo_mark own = {
        .first = s->span.first.index, .last = s->span.last.index, .table = undo_mark_table(table)};
    const struct undo_mark *earlier =
        undo_marks_find((struct undo_mark *)(void *)all->data, all->len / sizeof own, &own, &s->undo.set);

    return earlier != NULL ? refuse_second_undo(&own, earlier, e) : DUST_OK;
}

/* Looks for earlier undos of the same transactions, in the archive and in the member's log. DUST_EXISTS: a part of the
 * plan has been carried out already. */
static int check_not_undone(const struct session *s, struct err *e)
{
    const struct selection *tables = &s->versions.settings->tables;
    struct buffer all = {.data = NULL};
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < s->span.n_undos; i++) {
        rv = undo_marks_read(s->span.undos[i].mark, s->span.undos[i].index, &all) ? DUST_OK : out_of_memory(e);
    }
    if (rv == DUST_OK && add_recent_undos(s, &all) != SQLITE_OK) {
        rv = err_set(e, DUST_IO, "cannot look for earlier undos in the member's log: %s", sqlite3_errmsg(s->db));
        if (schema_is_unknown_to(e->text)) {
            err_add(e, ". " OWN_SQLITE_ADVICE, sqlite3_libversion());
        }
    }
    if (rv == DUST_OK && tables->n == 0) {
        rv = check_table_not_undone(s, NULL, &all, e);
    }
    for (unsigned i = 0; rv == DUST_OK && i < tables->n; i++) {
        rv = check_table_not_undone(s, tables->items[i], &all, e);
    }
    buffer_free(&all);
    return rv;
}

/* ---- the plan ---- */

/* Prints what the undo will drop, create and set, and how many rows it changes in each table. */
static void print_plan(const struct changeset *c)
{
    if (c->only_tables != NULL) {
        print_line("To undo it in %s, and leave the other tables as they are:", tables_text(c->only_tables));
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

/* Restores the versions before and after the transactions, and works out the changes that reverse them. Returns an exit
 * code. */
static int make_plan(struct session *s)
{
    struct versions *v = &s->versions;
    const struct selection *tables = selection_or_null(&v->settings->tables);
    int rv = versions_restore(v, WANTED_INDEX, s->span.first.index - 1, s->span.last.index);
    struct err e;

    if (rv != EXIT_OK) {
        return rv;
    }
    if (v->before == NULL) {
        return complain(EXIT_FAILED, "%s has created the database. `dust drop` removes a database",
            s->is_range ? "the first transaction" : "the transaction");
    }
    if (tables != NULL && versions_check_tables(v, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s", e.text);
    }

    /* The changeset leads from the later version back to the earlier one. */
    s->undo.set =
        (struct changeset){.from_path = v->after, .to_path = v->before, .temp_dir = v->dir, .only_tables = tables};
    undo_mark_write(s->span.first.index, s->span.last.index, &v->settings->tables, s->mark);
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
            log_notice("the undo has conflicts, such as %s. The script changes nothing until you edit it",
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

static void print_extra_steps(const struct undo_outcome *o)
{
    if (o->rebuilt != 0) {
        print_line("  rebuild %u full-text index%s", o->rebuilt, o->rebuilt == 1 ? "" : "es");
    }
    if (o->new_rowids != 0) {
        print_line("  give %" PRIu64 " row%s a new rowid, because the old one has been taken since", o->new_rowids,
            o->new_rowids == 1 ? "" : "s");
    }
}

/* Prints which transactions have been undone, and in which tables. */
static void report_applied(const struct session *s)
{
    const struct selection *tables = &s->versions.settings->tables;
    uint64_t first = s->span.first.index;
    uint64_t last = s->span.last.index;
    const char *where = "";
    char indexes[SUBJECT_SIZE];

    if (tables->n == 1) {
        where = " in the table ";
    } else if (tables->n > 1) {
        where = " in the tables ";
    }
    indexes_text(first, last, indexes);
    if (first == last) {
        print_line("Transaction %s is undone%s%s.", indexes, where, tables_text(tables));
    } else {
        print_line("Transactions %s are undone%s%s.", indexes, where, tables_text(tables));
    }
}

/* Prints that the undo would work, and the flags that apply exactly this one. */
static void report_dry_run(const struct session *s)
{
    uint64_t last = s->span.last.index;
    bool has_several_requests = s->span.last.requests != 0;
    bool was_chosen_by_text = s->request->n == 2;

    if (s->is_one_of_several) {
        print_line("There are no conflicts.");
    } else if (s->is_range) {
        print_line("There are no conflicts. Nothing was changed: to undo exactly this range, run this with --since "
                   "%" PRIu64 " --index %" PRIu64 " --apply.",
            s->span.after, last);
    } else {
        print_line("There are no conflicts. Nothing was changed: to undo it, run this with --index %" PRIu64
                   " --apply%s%s.",
            last, has_several_requests ? " --all-requests" : "", was_chosen_by_text ? " in place of the text" : "");
    }
}

static void report_success(const struct session *s)
{
    print_extra_steps(&s->outcome);
    if (s->versions.settings->applies) {
        report_applied(s);
    } else {
        report_dry_run(s);
    }
}

/* Writes the undo in one transaction, and commits it only with --apply and without a conflict. Returns an exit code. */
static int write_undo(struct session *s)
{
    struct err e;
    int rv = undo_set_up(s->db, &e);

    if (rv == DUST_OK && sqlite3_exec(s->db, "BEGIN IMMEDIATE", NULL, NULL, NULL) != SQLITE_OK) {
        return complain_sql(s->db, s->path);
    }
    if (rv == DUST_OK) {
        rv = undo_write(&s->undo, s->db, s->mark, &s->outcome, &e);
    }

    /* A row that gets a new rowid is no conflict, so only the marks can show that it was inserted again already. */
    if (rv == DUST_OK && s->outcome.new_rowids != 0) {
        rv = check_not_undone(s, &e); /* by another command, meanwhile */
    }
    if (rv != DUST_OK || s->outcome.n_conflicts != 0 || !s->versions.settings->applies) {
        sqlite3_exec(s->db, "ROLLBACK", NULL, NULL, NULL);
    } else if (sqlite3_exec(s->db, "COMMIT", NULL, NULL, NULL) != SQLITE_OK) {
        return complain_sql(s->db, s->path);
    }

    /* Print only now that the write lock is released, because a pager could stall the output. */
    if (rv != DUST_OK) {
        return complain(rv == DUST_BUSY ? EXIT_BUSY : EXIT_FAILED, "%s: %s. Nothing was changed", s->path, e.text);
    }
    if (s->outcome.n_conflicts != 0) {
        return report_conflicts(&s->outcome);
    }
    report_success(s);
    return EXIT_OK;
}

/* Refuses to undo a transaction that several HTTP requests share, unless --all-requests is given. Without --apply and
 * --sql it only warns, so that the plan can be looked at. */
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
        log_warning("%s", text);
        return EXIT_OK;
    }
    if (flags->applies) {
        print_plan(&s->undo.set);
    }
    return complain(EXIT_FAILED, "%s. Nothing was changed", text);
}

/* Checks that the plan may be carried out, and then prints it as SQL, or tries or applies it. Returns an exit code. */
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
            s->span.n > 1 ? "Taken together they have" : "It has", flags->tables.n != 0 ? " of " : "",
            tables_text(&flags->tables));
        return EXIT_OK;
    }
    print_plan(&s->undo.set);
    return write_undo(s);
}

/* Plans and carries out the undo of the chosen transactions. An empty range is an error unless other databases
 * follow. */
static int undo_chosen(struct session *s)
{
    int rv;

    if (s->span.n == 0 && s->is_one_of_several) {
        print_line("It has no transaction in the range, so there is nothing to undo.");
        return EXIT_OK;
    }
    if (s->span.n == 0) {
        return complain(EXIT_FAILED,
            "the database has no transaction after index %" PRIu64 " and up to index %" PRIu64
            ", so there is nothing to undo. `dust history` lists the transactions",
            s->span.after, s->span.up_to);
    }
    rv = make_plan(s);
    return rv == EXIT_OK ? carry_out(s) : rv;
}

static int undo_in_one_database(void *blank_session)
{
    struct session s = *(const struct session *)blank_session;
    int rv = versions_begin(s.request, s.request->urls[0], &s.versions);

    if (rv == EXIT_OK) {
        rv = undo_choose(&s);
    }
    if (rv == EXIT_OK) {
        rv = undo_chosen(&s);
    }
    undo_free(&s.undo);
    undo_choice_free(&s);
    versions_end();
    return rv;
}

/* Undoes a range with one transaction in each database. Returns an exit code. */
static int undo_in_several_databases(struct session *blank, struct archive_settings *flags)
{
    bool applies = flags->applies;
    int rv;

    /* The commits cannot be atomic together, so try all databases first, and apply only if none fails. */
    flags->applies = false;
    rv = versions_for_each_database(flags, undo_in_one_database, blank);
    if (rv != EXIT_OK) {
        return rv;
    }
    if (!applies) {
        print_line("Nothing was changed: to undo the range, run this with --apply.");
        return EXIT_OK;
    }
    print_line("All databases have been tried. They are undone one after the other.");
    flags->applies = true;
    return versions_for_each_database(flags, undo_in_one_database, blank);
}

/* Runs `dust undo`, in one database or, for a range, in each of several. */
int run_undo(struct request *r)
{
    struct session blank = {.request = r};
    struct archive_settings *flags;
    int rv = archive_settings_read(r, &flags);

    /* The mark has to be recorded, also on a member that records no SQL. The values are bound, and stay out of it. */
    if (rv == EXIT_OK) {
        rv = member_options_set(r, option_named("statements"), "text");
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    if (r->n_urls == 0) {
        return complain(EXIT_NO_MEMBER,
            "%s is not a member of a cluster. Give `dust undo` the path of the live database", r->args[0]);
    }
    blank.is_one_of_several = flags->since != NULL && flags->databases.n > 1;
    return blank.is_one_of_several ? undo_in_several_databases(&blank, flags) : undo_in_one_database(&blank);
}
