#include "tools/dust/changes/diff/listing.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/changes/diff/changeset.h"
#include "tools/dust/changes/diff/value_text.h"
#include "tools/dust/changes/format/change_json.h"
#include "tools/dust/changes/rows/files.h"
#include "tools/dust/common/text.h"

struct listing {
    const struct listing_request *request;
    struct db_objects before, after;
    bool has_printed; /* in JSON: an element of the present array */

    struct json_writer json;
    bool is_among_rows;

    char *table;            /* of the last row */
    const char *shown_name; /* NULL: its rows are not shown */
    struct row_counts counts;
    const struct db_object *virtual_table; /* the last one that was said to have changed */
};

static int check_output(struct err *e)
{
    return ferror(stdout) ? err_set(e, DUST_CLOSED, "cannot write to standard output") : DUST_OK;
}

static bool is_chosen(const struct listing *l, const char *table)
{
    return table_name_is_chosen(l->request->only_tables, table);
}

/* ---- JSON ---- */

static int flush_json(struct json_writer *w, struct err *e)
{
    if (w->text.len != 0) {
        fwrite(w->text.data, 1, w->text.len, stdout);
    }
    w->text.len = 0;
    return check_output(e);
}

static void begin_element(struct listing *l)
{
    fputs(l->has_printed ? "," : "", stdout);
    l->has_printed = true;
}

/* Closes the array "schema" and opens the array "changes", unless that has been done. */
static void begin_rows(struct listing *l)
{
    if (!l->is_among_rows) {
        fputs("],\"changes\":[", stdout);
        l->is_among_rows = true;
        l->has_printed = false;
    }
}

static int json_schema(void *user, const struct schema_change *change, struct err *e)
{
    struct listing *l = user;
    int rv;

    if (!is_chosen(l, change->table) && !is_chosen(l, change->old_name)) {
        return DUST_OK;
    }
    begin_element(l);
    rv = json_write_schema(&l->json, change, e);
    return rv == DUST_OK ? flush_json(&l->json, e) : rv;
}

static int json_row(void *user, const struct row_change *change, struct err *e)
{
    struct listing *l = user;
    int rv;

    if (!is_chosen(l, change->table)) {
        return DUST_OK;
    }
    begin_rows(l);
    begin_element(l);
    rv = json_write_row(&l->json, change, e);
    return rv == DUST_OK ? flush_json(&l->json, e) : rv;
}

static int print_json(struct listing *l, struct err *e)
{
    const struct listing_request *r = l->request;
    struct change_sink sink = {json_schema, json_row, l};
    int rv;

    fputs("\"schema\":[", stdout);
    rv = compare_files(r->before, r->after, COMPARE_BY_DECLARED_KEY, r->temp_dir, &sink, e);
    if (rv == DUST_OK) {
        begin_rows(l);
        fputs("]", stdout);
    }
    return rv;
}

/* ---- text ---- */

static const struct db_object *object_named(const struct listing *l, const char *name)
{
    const struct db_object *o = objects_find(&l->after, name);

    return o != NULL ? o : objects_find(&l->before, name);
}

/* Prints a line for a change of the schema, unless the object is internal or was not chosen. */
static int text_schema(void *user, const struct schema_change *change, struct err *e)
{
    struct listing *l = user;
    const struct db_object *o = strcmp(change->type, "table") == 0 ? object_named(l, change->name) : NULL;

    if ((!is_chosen(l, change->table) && !is_chosen(l, change->old_name)) ||
        (o != NULL && (o->kind == KIND_SHADOW || o->kind == KIND_SQLITE_TABLE))) {
        return DUST_OK;
    }
    l->has_printed = true;
    if (change->old_name != NULL) {
        print_line("rename table %s to %s", change->old_name, change->name);
    } else if (strcmp(change->type, "pragma") == 0) {
        print_line("%s", change->after);
    } else if (l->request->form == LISTING_ROWS && change->after != NULL) {
        print_line("%s %s %s: %s", schema_change_op(change), change->type, change->name, change->after);
    } else {
        print_line("%s %s %s", schema_change_op(change), change->type, change->name);
    }
    return check_output(e);
}

/* Prints the counts of the table whose rows have ended, if this is a summary, and resets them. */
static void end_table(struct listing *l)
{
    const struct row_counts *n = &l->counts;

    if (l->shown_name != NULL && l->request->form == LISTING_SUMMARY) {
        print_line("%s: %" PRIu64 " inserted, %" PRIu64 " updated, %" PRIu64 " deleted", l->shown_name, n->inserts,
            n->updates, n->deletes);
    }
    free(l->table);
    l->shown_name = l->table = NULL;
    l->counts = (struct row_counts){0};
}

/* Decides under which name the present table's rows are shown, if at all. A full-text table is shown by the rows of its
 * content. Of other virtual tables, it is only said that they changed. */
static void choose_name(struct listing *l)
{
    const struct db_object *o = object_named(l, l->table);

    if (o == NULL || o->kind == KIND_SQLITE_TABLE || !table_is_chosen(l->request->only_tables, o)) {
        return;
    }
    l->shown_name = o->kind != KIND_SHADOW ? l->table : object_is_fts_content(o) ? o->owner->name : NULL;

    /* A virtual table has several shadow tables, so it is remembered, and named only once. */
    if (o->kind == KIND_SHADOW && o->owner->kind != KIND_FTS && o->owner != l->virtual_table) {
        l->virtual_table = o->owner;
        l->has_printed = true;
        print_line("%s: the data of this virtual table has changed", o->owner->name);
    }
}

/* Finds a row's value by the name of its column, or returns NULL. The search begins at the index `likely`. */
static const struct sql_value *value_named(const struct row *row, const char *column, unsigned likely)
{
    const struct db_table *t = row->table;

    for (unsigned i = 0; i < t->n_columns; i++) {
        if (strcmp(t->columns[(likely + i) % t->n_columns].name, column) == 0) {
            return &row->values[(likely + i) % t->n_columns];
        }
    }
    return NULL;
}

/* Appends a row's key and its other columns. For an update, `old` is the earlier row, and only the columns that differ
 * appear. */
static int append_row(sqlite3_str *out, const struct row *row, const struct row *old, struct err *e)
{
    const char *separator = ":";
    int rv = append_brief_key(out, row, e);

    for (unsigned i = 0; rv == DUST_OK && i < row->table->n_columns; i++) {
        const char *name = row->table->columns[i].name;

        /* Columns are matched by name, because the table may have been altered. */
        const struct sql_value *was = old != NULL ? value_named(old, name, i) : NULL;
        bool is_left_out = table_has_in_key(row->table, i);

        rv = was != NULL && !is_left_out ? sql_value_compare(was, &row->values[i], &is_left_out, e) : DUST_OK;
        if (rv != DUST_OK || is_left_out) {
            continue;
        }
        sqlite3_str_appendf(out, "%s %s=", separator, name);
        separator = ",";
        if (was != NULL) {
            rv = append_brief(out, was, e);
            sqlite3_str_appendall(out, " -> ");
        }
        if (rv == DUST_OK) {
            rv = append_brief(out, &row->values[i], e);
        }
    }
    return rv;
}

static int print_row(const struct listing *l, const struct row_change *change, struct err *e)
{
    sqlite3_str *text = sqlite3_str_new(NULL);
    int rv = change->after != NULL ? append_row(text, change->after, change->before, e)
                                   : append_row(text, change->before, NULL, e);
    char *line = sqlite3_str_finish(text);

    if (rv == DUST_OK && line == NULL) {
        rv = out_of_memory(e);
    }
    if (rv == DUST_OK) {
        print_line("%s %s %s", row_change_op(change), l->shown_name, line);
    }
    sqlite3_free(line);
    return rv == DUST_OK ? check_output(e) : rv;
}

/* Counts a changed row for its table, and prints it if rows are listed. */
static int text_row(void *user, const struct row_change *change, struct err *e)
{
    struct listing *l = user;

    /* The decoder reports the rows of a table together, so another name means that the last table is complete. */
    if (l->table == NULL || strcmp(l->table, change->table) != 0) {
        end_table(l);
        l->table = strdup(change->table);
        if (l->table == NULL) {
            return out_of_memory(e);
        }
        choose_name(l);
    }
    if (l->shown_name == NULL) {
        return DUST_OK;
    }
    l->has_printed = true;
    row_counts_add(&l->counts, change);
    return l->request->form == LISTING_ROWS ? print_row(l, change, e) : DUST_OK;
}

static int print_text(struct listing *l, struct err *e)
{
    const struct listing_request *r = l->request;
    struct change_sink sink = {text_schema, text_row, l};
    int rv =
        compare_files(r->before, r->after, COMPARE_SHOWS_INTERNAL | COMPARE_BY_DECLARED_KEY, r->temp_dir, &sink, e);

    /* After a failure the last table's counts may be incomplete, so they are not printed. */
    l->shown_name = rv == DUST_OK ? l->shown_name : NULL;
    end_table(l);
    if (rv == DUST_OK && !l->has_printed) {
        print_line("No rows have changed.");
    }
    return rv;
}

int listing_print(const struct listing_request *r, struct err *e)
{
    struct listing l = {.request = r, .json = {.flush = flush_json}};
    int rv = objects_read(r->before, &l.before, e);

    if (rv == DUST_OK) {
        rv = objects_read(r->after, &l.after, e);
    }
    if (rv == DUST_OK) {
        rv = r->form == LISTING_JSON ? print_json(&l, e) : print_text(&l, e);
    }
    buffer_free(&l.json.text);
    objects_free(&l.before);
    objects_free(&l.after);
    return rv;
}
