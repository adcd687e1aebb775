#include "tools/dust/changes/feed/render.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tools/dust/changes/feed/store.h"

/* One call of render. */
struct job {
    struct renderer *r;
    const struct stored_piece *p;
    struct buffer *out;
    bool has_memory;
};

/* Sets up a renderer with the form and the filters of a query. */
int renderer_init(struct renderer *r, const struct feed_query *q, struct err *e)
{
    bool has_memory = q->database == NULL || (r->database = strdup(q->database)) != NULL;

    /* Build the start of a piece that renames this database, because the filter has to let that through too. */
    if (has_memory && q->database != NULL) {
        has_memory = buffer_append(&r->leaves, (const uint8_t[]){MARK_SCHEMA, MARK_OLD_NAME}, 2) &&
                     json_append_name(&r->leaves, q->database) &&
                     buffer_append(&r->leaves, (const uint8_t[]){MARK_NAME_END}, 1);
    }
    r->form = q->form;

    /* A consumer that resumes inside a transaction still waits for its end. */
    r->owes_end = q->after != NULL && q->after->part != 0;
    for (size_t i = 0; has_memory && i < q->n_tables; i++) {
        has_memory = json_append_name(&r->tables, q->tables[i]) && buffer_append(&r->tables, "", 1);
    }
    return has_memory ? DUST_OK : out_of_memory(e);
}

void renderer_free(struct renderer *r)
{
    free(r->database);
    buffer_free(&r->leaves);
    buffer_free(&r->tables);
}

static bool is_of_first(const struct stored_piece *p)
{
    return (p->flags & PIECE_OF_FIRST_DATABASE) != 0;
}

/* Decides whether the piece passes the filter on the database. A rename concerns both names. */
static bool wants_database(const struct renderer *r, const struct stored_piece *p)
{
    if (r->database != NULL && p->len >= r->leaves.len && memcmp(p->text, r->leaves.data, r->leaves.len) == 0) {
        return true;
    }
    return r->database == NULL || (r->database[0] == '\0' ? is_of_first(p) : strcmp(r->database, p->database) == 0);
}

/* Decides whether a table passes the filter. What belongs to no table, such as the end of its database, concerns every
 * table. */
static bool wants_table(const struct renderer *r, const uint8_t *name, size_t len)
{
    for (size_t at = 0, n; at < r->tables.len; at += n + 1) {
        n = strlen((const char *)r->tables.data + at);
        if (n == len && sqlite3_strnicmp((const char *)r->tables.data + at, (const char *)name, (int)len) == 0) {
            return true;
        }
    }
    return r->tables.len == 0 || len == 0;
}

static void put(struct job *j, const char *text)
{
    j->has_memory = j->has_memory && buffer_append(j->out, text, strlen(text));
}

static void put_stored(struct job *j, const uint8_t *text, size_t len)
{
    j->has_memory = j->has_memory && (len == 0 || buffer_append(j->out, text, len));
}

static void put_database(struct job *j, const char *name)
{
    put(j, "\"database\":");
    j->has_memory = j->has_memory && json_append_string(j->out, name);
    put(j, ",");
}

/* Begins an event. In the feed's own form, it writes the fields up to the start of the array "schema". */
static void open_event(struct job *j)
{
    struct renderer *r = j->r;
    char text[64];

    r->is_open = true;
    r->has_items = false;
    r->list = r->form == FORM_OWN ? MARK_SCHEMA : MARK_ROW;
    if (r->form != FORM_OWN) {
        return;
    }
    snprintf(text, sizeof text, "{\"index\":%" PRIu64 ",\"time\":", j->p->index);
    put(j, text);
    j->has_memory = j->has_memory && json_append_time(j->out, j->p->time_us);
    snprintf(text, sizeof text, ",\"member\":%" PRIu64 ",", j->p->member);
    put(j, j->p->member != 0 ? text : ",\"member\":null,");

    /* The last piece of a transaction may be of another database, and is then sent only to end it, under the name that
     * the consumer follows. */
    put_database(j, wants_database(r, j->p) || r->database[0] == '\0' ? j->p->database : r->database);
    put(j, (j->p->flags & PIECE_IS_MERGED) != 0 ? "\"merged\":true,\"schema\":[" : "\"schema\":[");
}

/* Makes `list` the open array, after beginning the event if necessary. The schema always comes before the rows. */
static void open_list(struct job *j, enum json_mark list)
{
    if (!j->r->is_open) {
        open_event(j);
    }
    if (j->r->list != list) {
        put(j, "],\"changes\":[");
        j->r->list = list;
        j->r->has_items = false;
    }
}

static void begin_item(struct job *j, enum json_mark list)
{
    open_list(j, list);
    put(j, j->r->has_items ? "," : "");
    j->r->has_items = true;
}

static const uint8_t *next_mark(const uint8_t *at, const uint8_t *end)
{
    while (at < end && *at >= MARK_LIMIT) {
        at++;
    }
    return at;
}

/* Opens the object of a change. In rqlite's form, a merged event is one message for all databases, so each change names
 * its own. */
static void begin_object(struct job *j)
{
    put(j, "{");
    if (j->r->form == FORM_RQLITE && (j->p->flags & PIECE_IS_MERGED) != 0 && !is_of_first(j->p)) {
        put_database(j, j->p->database);
    }
}

static bool begins_with(const uint8_t *at, const uint8_t *end, const char *text)
{
    return (size_t)(end - at) >= strlen(text) && memcmp(at, text, strlen(text)) == 0;
}

/* Decides whether a change of the schema is the rename of a table. The names of the change begin at `first`. The last
 * one begins at `last`, and ends at the mark `at`. */
static bool renames_table(const uint8_t *first, const uint8_t *last, const uint8_t *at, const uint8_t *end)
{
    return last != first && at < end && begins_with(at + 1, end, "{\"op\":\"alter\",\"type\":\"table\"");
}

/* Writes an event with an error, in rqlite's form, if a database was dropped or renamed or a table was renamed. That
 * form has no schema, and the rows get no events of their own then. The pointers are as for renames_table. */
static void put_schema_event(
    struct job *j, const uint8_t *first, const uint8_t *last, const uint8_t *at, const uint8_t *end)
{
    if (at == end) {
        return;
    }
    if (begins_with(at + 1, end, "{\"op\":\"drop\",\"type\":\"database\"")) {
        begin_item(j, MARK_ROW);
        put(j, "{");
        put_database(j, j->p->database);
        put(j, "\"op\":\"UNKNOWN\",\"reason\":\"database_dropped\","
               "\"error\":\"this database was dropped. Forget its rows\"}");
    } else if (begins_with(at + 1, end, "{\"op\":\"alter\",\"type\":\"database\"")) {
        begin_item(j, MARK_ROW);
        put(j, "{");
        put_database(j, j->p->database);
        put(j, "\"op\":\"UNKNOWN\",\"reason\":\"database_renamed\",\"old_database\":\"");
        put_stored(j, last, (size_t)(at - last));
        put(j, "\",\"error\":\"this database was renamed. Move the rows that you have under its old name\"}");
    } else if (renames_table(first, last, at, end)) {
        begin_item(j, MARK_ROW);
        begin_object(j);
        put(j, "\"table\":\"");
        put_stored(j, first, (size_t)(last - 1 - first));
        put(j, "\",\"op\":\"UNKNOWN\",\"reason\":\"table_renamed\",\"old_table\":\"");
        put_stored(j, last, (size_t)(at - last));
        put(j, "\",\"error\":\"this table was renamed. Move the rows that you have under its old name\"}");
    }
}

/* Decides whether the next change is wanted, and opens its object if so. `at` is at the mark with which a change
 * begins. Returns where the inside of its object begins. */
static const uint8_t *begin_change(struct job *j, const uint8_t *at, const uint8_t *end)
{
    struct renderer *r = j->r;
    enum json_mark list = *at;
    const uint8_t *first = at + 1, *name;

    r->is_wanted = r->is_hidden = false;

    /* A renamed table has its new name and then its old one, and a virtual table's data has several. Any may pass the filter. */
    do {
        name = at + 1;
        at = next_mark(name, end);
        r->is_wanted = r->is_wanted || wants_table(r, name, (size_t)(at - name));
    } while (at < end && *at == MARK_OLD_NAME);

    /* Whoever follows all tables gets the rows that a full-text index is made from, and needs nothing about the index. */
    if (r->tables.len == 0 && at < end && begins_with(at + 1, end, JSON_INDEX_CHANGE)) {
        r->is_wanted = false;
    }
    if (r->form == FORM_RQLITE && list == MARK_SCHEMA) {
        put_schema_event(j, first, name, at, end);
    } else if (r->is_wanted && renames_table(first, name, at, end) && !wants_table(r, name, (size_t)(at - name))) {
        r->lacks_rows = true;
    }
    r->is_wanted = r->is_wanted && (r->form == FORM_OWN || list == MARK_ROW);
    if (r->is_wanted) {
        begin_item(j, list);
        begin_object(j);
    }

    /* Skip MARK_NAME_END and the opening brace, which begin_object writes. */
    return end - at >= 2 ? at + 2 : end;
}

static bool is_mark_of_other_form(const struct renderer *r, uint8_t mark)
{
    if (r->form == FORM_OWN) {
        return mark == MARK_RQLITE;
    }
    return mark == MARK_OWN;
}

/* Copies the piece's text without its marks, the changes that are not wanted, and what is only for the other form. */
static void put_changes(struct job *j)
{
    const uint8_t *at = j->p->text;
    const uint8_t *end = at + j->p->len;
    struct renderer *r = j->r;

    while (at < end) {
        const uint8_t *mark = next_mark(at, end);

        if (r->is_wanted && !r->is_hidden) {
            put_stored(j, at, (size_t)(mark - at));
        }
        if (mark == end) {
            return;
        }
        if (*mark == MARK_ROW || *mark == MARK_SCHEMA) {
            at = begin_change(j, mark, end);
        } else {
            r->is_hidden = is_mark_of_other_form(r, *mark);
            at = mark + 1;
        }
    }
}

/* Writes the error of a transaction that could not be decoded. In the feed's own form it only opens the event, and
 * close_own_event adds the text. */
static void put_error(struct job *j)
{
    if (j->r->form == FORM_OWN) {
        open_list(j, MARK_ROW);
        return;
    }
    begin_item(j, MARK_ROW);
    begin_object(j);
    put(j, "\"op\":\"UNKNOWN\",\"error\":");
    put_stored(j, j->p->text, j->p->len);
    put(j, "}");
}

/* Says in an event with an error that the message is merged, because rqlite's form has no field for that. */
static void put_merged_error(struct job *j)
{
    begin_item(j, MARK_ROW);
    put(j, "{\"op\":\"UNKNOWN\",\"error\":\"some transactions are no longer kept. This message has "
           "their sum, which may include changes that were sent before. Read the tables again\"}");
}

/* Ends an event in the feed's own form, with its error if any, its cursor, and whether the transaction has more. */
static void close_own_event(struct job *j, bool has_error, bool is_last)
{
    char cursor[FEED_CURSOR_SIZE];

    open_list(j, MARK_ROW);
    put(j, has_error ? "],\"error\":" : "]");
    put_stored(j, j->p->text, has_error ? j->p->len : 0);
    if (j->r->lacks_rows && !has_error) {
        put(j,
            ",\"error\":\"a table that you follow was renamed from one that you do not, so you have not had its rows. "
            "Read the table again\"");
    }
    j->r->lacks_rows = false;
    feed_cursor_format(&j->p->cursor, cursor);
    put(j, ",\"cursor\":\"");
    put(j, cursor);
    put(j, is_last ? "\",\"more\":false}" : "\",\"more\":true}");
}

/* Turns one stored piece into the consumer's text, and decides whether an event ends with it. */
bool render(struct renderer *r, const struct stored_piece *p, struct buffer *out, bool *ends_event)
{
    bool is_gap = (p->flags & PIECE_IS_GAP) != 0;
    bool is_wanted = is_gap || wants_database(r, p), is_last = (p->flags & PIECE_ENDS_TRANSACTION) != 0;
    bool has_error = is_wanted && (p->flags & PIECE_IS_ERROR) != 0;
    struct job j = {r, p, out, true};

    if (r->form == FORM_RQLITE && (p->flags & PIECE_IS_MERGED) != 0 && !is_gap && !r->is_open) {
        put_merged_error(&j);
    }
    if (has_error) {
        put_error(&j);
    } else if (is_wanted && p->len != 0) {
        put_changes(&j);
    }

    /* In rqlite's form an event is a transaction, and in the feed's own a part. There, an empty last part is sent too,
     * if the consumer was told that more follows or has no filter that leaves it out. */
    if (r->form != FORM_OWN) {
        *ends_event = r->is_open && is_last;
    } else {
        *ends_event = (p->flags & PIECE_ENDS_PART) != 0 &&
                      (r->is_open || (is_last && (r->owes_end || (is_wanted && r->tables.len == 0))));
    }
    if (*ends_event && r->form == FORM_OWN) {
        close_own_event(&j, has_error, is_last);
    }
    r->owes_end = *ends_event ? !is_last : r->owes_end && !is_last;
    r->is_open = r->is_open && !*ends_event;
    return j.has_memory;
}
