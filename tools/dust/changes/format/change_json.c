/* The functions here note a failure in `out` and go on, so that only the outermost one has to check. */
#include "tools/dust/changes/format/change_json.h"

#include <math.h>
#include <string.h>

#include "tools/dust/common/json.h"
#include "vfs/util/wall_clock.h"

struct out {
    struct json_writer *w;
    int rv;
    struct err *e;
};

static bool append_escaped(struct buffer *out, const uint8_t *text, size_t len)
{
    if (!buffer_reserve(out, JSON_ESCAPE_MAX * len)) {
        return false;
    }
    out->len = (size_t)(json_text((char *)out->data + out->len, text, len, JSON_FEED) - (char *)out->data);
    return true;
}

bool json_append_name(struct buffer *out, const char *text)
{
    return append_escaped(out, (const uint8_t *)text, strlen(text));
}

bool json_append_string(struct buffer *out, const char *text)
{
    return buffer_append(out, "\"", 1) && json_append_name(out, text) && buffer_append(out, "\"", 1);
}

bool json_append_time(struct buffer *out, uint64_t time_us)
{
    char text[TIME_TEXT_SIZE];

    utc_text((time_t)(time_us / 1000000), time_us % 1000000 * 1000, 3, text);
    return time_us != 0 ? json_append_string(out, text) : buffer_append(out, "null", 4);
}

static void check(struct out *o, bool has_memory)
{
    if (o->rv == DUST_OK && !has_memory) {
        o->rv = out_of_memory(o->e);
    }
}

static void flush_if_full(struct out *o)
{
    if (o->rv == DUST_OK && o->w->text.len >= JSON_WRITER_FULL) {
        o->rv = o->w->flush(o->w, o->e);
    }
}

static void put(struct out *o, const char *text)
{
    check(o, buffer_append(&o->w->text, text, strlen(text)));
}

static void put_string(struct out *o, const char *text)
{
    check(o, text != NULL ? json_append_string(&o->w->text, text) : buffer_append(&o->w->text, "null", 4));
}

static void put_mark(struct out *o, enum json_mark mark)
{
    uint8_t byte = (uint8_t)mark;

    check(o, !o->w->has_marks || buffer_append(&o->w->text, &byte, 1));
}

/* Writes a text that differs between the forms: `own` for the feed's, and `rqlite` for rqlite's. */
static void put_either(struct out *o, const char *own, const char *rqlite)
{
    put_mark(o, MARK_OWN);
    put(o, own);
    if (o->w->has_marks && *rqlite != '\0') {
        put_mark(o, MARK_RQLITE);
        put(o, rqlite);
    }
    put_mark(o, MARK_BOTH);
}

static void put_integer(struct out *o, int64_t value)
{
    char text[JSON_NUMBER_MAX];

    check(o, buffer_append(&o->w->text, text, (size_t)(json_integer(text, value) - text)));
}

static void put_real(struct out *o, double value)
{
    char text[JSON_NUMBER_MAX + 1];

    *json_real(text, value, JSON_FEED) = '\0';
    if (isinf(value)) {
        put_either(o, text, value > 0 ? "\"+Inf\"" : "\"-Inf\"");
    } else {
        put(o, text);
    }
}

static int take_text(void *user, const uint8_t *bytes, size_t len, struct err *e)
{
    struct out *o = user;

    (void)e;
    check(o, append_escaped(&o->w->text, bytes, len));
    flush_if_full(o);
    return o->rv;
}

static int take_blob(void *user, const uint8_t *bytes, size_t len, struct err *e)
{
    struct out *o = user;
    struct buffer *text = &o->w->text;

    if (!buffer_reserve(text, JSON_BASE64_SIZE(len))) {
        return out_of_memory(e);
    }
    text->len = (size_t)(json_base64((char *)text->data + text->len, bytes, len) - (char *)text->data);
    flush_if_full(o);
    return o->rv;
}

static void put_quoted(struct out *o, const struct sql_value *v, take_bytes_fn take)
{
    put(o, "\"");
    if (o->rv == DUST_OK) {
        o->rv = sql_value_read(v, take, o, o->e);
    }
    put(o, "\"");
}

static void put_value(struct out *o, const struct sql_value *v)
{
    if (v->type == SQLITE_INTEGER) {
        put_integer(o, v->integer);
    } else if (v->type == SQLITE_FLOAT) {
        put_real(o, v->real);
    } else if (v->type == SQLITE_TEXT) {
        put_quoted(o, v, take_text);
    } else if (v->type == SQLITE_BLOB) {
        put_either(o, "{\"base64\":", "");
        put_quoted(o, v, take_blob);
        put_either(o, "}", "");
    } else {
        put(o, "null");
    }
}

/* Writes columns as a JSON object. `which` lists `n` of them, or is NULL for the first `n`. */
static void put_columns(struct out *o, const struct row *row, const unsigned *which, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        unsigned column = which != NULL ? which[i] : i;

        put(o, i == 0 ? "{" : ",");
        put_string(o, row->table->columns[column].name);
        put(o, ":");
        put_value(o, &row->values[column]);
    }
    put(o, "}");
}

/* Writes the key by which the row is stored, as a JSON object. */
static void put_key(struct out *o, const struct row *row)
{
    bool has_marks = o->w->has_marks;

    /* The key lies within a part that is only for the feed's own form, which another mark would end. */
    o->w->has_marks = false;
    if (row->table->n_key != 0) {
        put_columns(o, row, row->table->key, row->table->n_key);
    } else {
        const char *name = db_table_rowid_name(row->table, false);

        put(o, "{");
        put_string(o, name != NULL ? name : "rowid");
        put(o, ":");
        put_integer(o, row->rowid);
        put(o, "}");
    }
    o->w->has_marks = has_marks;
}

static void put_rowid(struct out *o, const char *field, const struct row *row)
{
    if (row != NULL && row->table->has_rowid && row->rowid != 0) {
        put(o, field);
        put_integer(o, row->rowid);
    }
}

/* Writes the field "before" or "after". Without a row it is null in the feed's own form, and left out of rqlite's. */
static void put_image(struct out *o, const char *field, const struct row *row)
{
    if (row != NULL) {
        put(o, field);
        put_columns(o, row, NULL, row->table->n_columns);
    } else {
        put_mark(o, MARK_OWN);
        put(o, field);
        put(o, "null");
        put_mark(o, MARK_BOTH);
    }
}

/* Writes the marks and names by which a reader filters a change. An old name is among the `n` others, because whoever follows a
 * table under that name has to hear that it was renamed. */
static void put_start(struct out *o, enum json_mark kind, const char *table, const char *const *others, size_t n)
{
    put_mark(o, kind);
    check(o, !o->w->has_marks || json_append_name(&o->w->text, table));
    for (size_t i = 0; o->w->has_marks && i < n; i++) {
        put_mark(o, MARK_OLD_NAME);
        check(o, json_append_name(&o->w->text, others[i]));
    }
    put_mark(o, MARK_NAME_END);
}

/* Writes one row's insert, update or delete as a JSON object. */
int json_write_row(struct json_writer *w, const struct row_change *change, struct err *e)
{
    struct out o = {w, DUST_OK, e};

    put_start(&o, MARK_ROW, change->table, &change->virtual_table, change->virtual_table != NULL);
    put(&o, "{\"table\":");
    put_string(&o, change->table);
    put(&o, ",\"op\":\"");

    /* The feed's own form has the operation in lower case and the key. rqlite's has it in upper case, and the
     * rowids. */
    put_mark(&o, MARK_OWN);
    put(&o, row_change_op(change));
    put(&o, "\",\"key\":");
    put_key(&o, change->after != NULL ? change->after : change->before);
    if (w->has_marks) {
        put_mark(&o, MARK_RQLITE);
        put(&o, change->before == NULL ? "INSERT\"" : change->after == NULL ? "DELETE\"" : "UPDATE\"");
        put_rowid(&o, ",\"new_row_id\":", change->after);
        put_rowid(&o, ",\"old_row_id\":", change->before);
        put_mark(&o, MARK_BOTH);
    }
    put_image(&o, ",\"before\":", change->before);
    put_image(&o, ",\"after\":", change->after);
    put(&o, "}");
    flush_if_full(&o);
    return o.rv;
}

static void put_field(struct out *o, const char *field, const char *text)
{
    put(o, field);
    put_string(o, text);
}

/* Writes a change of a virtual table's storage as a JSON object without values. In rqlite's form it is no row, so it has an
 * error like all such events. */
int json_write_storage(struct json_writer *w, const struct storage_change *change, struct err *e)
{
    struct out o = {w, DUST_OK, e};

    put_start(&o, MARK_ROW, change->table, change->names, change->n_names);
    if (change->kind == STORAGE_OF_INDEX) {
        put_field(&o, JSON_INDEX_CHANGE, change->virtual_table);
        put_field(&o, ",\"table\":", change->table);
    } else {
        put_field(&o, "{\"table\":", change->table);
        put_field(&o, ",\"virtual_table\":", change->virtual_table);
    }
    put_either(&o, ",\"op\":\"update\",\"key\":null,\"before\":null,\"after\":null}",
        ",\"op\":\"UNKNOWN\",\"reason\":\"table_changed\","
        "\"error\":\"this table has changed, but its rows are not reported. Read it again if you need them\"}");
    flush_if_full(&o);
    return o.rv;
}

/* Writes one change of the schema as a JSON object. */
int json_write_schema(struct json_writer *w, const struct schema_change *change, struct err *e)
{
    struct out o = {w, DUST_OK, e};

    put_start(&o, MARK_SCHEMA, change->table, &change->old_name, change->old_name != NULL);
    put_field(&o, "{\"op\":", schema_change_op(change));
    put_field(&o, ",\"type\":", change->type);
    put_field(&o, ",\"name\":", change->name);
    put_field(&o, ",\"table\":", change->table[0] != '\0' ? change->table : NULL);
    if (change->old_name != NULL) {
        put_field(&o, ",\"old_name\":", change->old_name);
    }
    put_field(&o, ",\"before\":", change->before);
    put_field(&o, ",\"after\":", change->after);
    put(&o, "}");
    flush_if_full(&o);
    return o.rv;
}
