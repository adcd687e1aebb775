#include "tools/dust/http/cluster/cluster_view.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/common/statement.h"
#include "tools/dust/common/utf8.h"
#include "tools/dust/doctor/findings/findings.h"
#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/sql/session.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/err.h"

/* ---- JSON objects ---- */

int64_t field_int(const json_object *object, const char *key)
{
    return json_object_get_int64(json_object_object_get(object, key));
}

const char *field_text(const json_object *object, const char *key)
{
    const char *text = json_object_get_string(json_object_object_get(object, key));

    return text != NULL ? text : "";
}

bool field_is(const json_object *object, const char *key, const char *text)
{
    return strcmp(field_text(object, key), text) == 0;
}

json_object *put(json_object *object, const char *key, json_object *value)
{
    if (object == NULL || json_object_object_add(object, key, value) != 0) {
        json_object_put(value);
        return NULL;
    }
    return value;
}

json_object *append(json_object *array, json_object *value)
{
    if (array == NULL || json_object_array_add(array, value) != 0) {
        json_object_put(value);
        return NULL;
    }
    return value;
}

void put_int(json_object *object, const char *key, int64_t value)
{
    put(object, key, json_object_new_int64(value));
}

void put_bool(json_object *object, const char *key, bool value)
{
    put(object, key, json_object_new_boolean(value));
}

void put_text(json_object *object, const char *key, const char *value)
{
    put(object, key, json_object_new_string(value));
}

/* Adds a duration to a JSON object, written as Go writes it. */
void put_duration(json_object *object, const char *key, int64_t ms)
{
    long long minutes = ms / 60000;
    double seconds = (double)(ms % 60000) / 1000;
    char text[64];

    if (ms > 0 && ms < 1000) {
        snprintf(text, sizeof text, "%dms", (int)ms);
    } else if (minutes == 0) {
        snprintf(text, sizeof text, "%gs", seconds);
    } else if (minutes < 60) {
        snprintf(text, sizeof text, "%lldm%gs", minutes, seconds);
    } else {
        snprintf(text, sizeof text, "%lldh%lldm%gs", minutes / 60, minutes % 60, seconds);
    }
    put_text(object, key, text);
}

/* ---- the tables ---- */

enum shape { SHAPE_PAIRS, SHAPE_ROWS };

/* Returns a column as a JSON integer or string, or NULL for a SQL NULL or a lack of memory. */
static json_object *column_value(sqlite3_stmt *stmt, int column)
{
    json_object *value = NULL;
    const char *text;
    char *mended;

    if (sqlite3_column_type(stmt, column) == SQLITE_INTEGER) {
        return json_object_new_int64(sqlite3_column_int64(stmt, column));
    }
    text = (const char *)sqlite3_column_text(stmt, column);
    if (text == NULL || is_utf8(text, strlen(text))) {
        return text != NULL ? json_object_new_string(text) : NULL;
    }
    mended = strdup(text); /* a file's name can be in any encoding, but JSON cannot */
    if (mended != NULL) {
        text_mend(mended);
        value = json_object_new_string(mended);
    }
    free(mended);
    return value;
}

/* Adds the statement's row to a table: as a key and its value for SHAPE_PAIRS, and otherwise as an object. */
static void add_row(json_object *table, enum shape shape, sqlite3_stmt *stmt)
{
    json_object *row;

    if (shape == SHAPE_PAIRS) {
        put(table, column_text(stmt, 0), column_value(stmt, 1));
        return;
    }
    row = append(table, json_object_new_object());
    for (int i = 0; i < sqlite3_column_count(stmt); i++) {
        const char *name = sqlite3_column_name(stmt, i);

        put(row, name != NULL ? name : "", column_value(stmt, i));
    }
}

/* Reads the rows of a query into a new JSON value. On an error, *table has the rows so far, and `error` says why. */
static bool read_table(
    struct session *s, const char *sql, enum shape shape, json_object **table, char error[HTTP_ERROR_MAX])
{
    sqlite3_stmt *stmt = NULL;
    int rc = sqlite3_prepare_v2(session_db(s), sql, -1, &stmt, NULL);

    *table = shape == SHAPE_PAIRS ? json_object_new_object() : json_object_new_array();
    if (rc == SQLITE_OK) {
        while ((rc = sqlite3_step(stmt)) == SQLITE_ROW) {
            add_row(*table, shape, stmt);
        }
    }
    if (rc != SQLITE_DONE || *table == NULL) {
        snprintf(error, HTTP_ERROR_MAX, "%s", *table != NULL ? session_error(s) : "out of memory");
    }
    sqlite3_finalize(stmt);
    return rc == SQLITE_DONE && *table != NULL;
}

static const char archives_sql[] =
    "SELECT *, strftime('%s', snapshot_time) + 0 AS snapshot_s, strftime('%s', last_error_time) + 0 AS "
    "last_error_s, state IN ('starting', 'uploading', 'standby') AS up FROM temp.dust_archives";

/* The status says at once whether there is any lock. */
static const char locks_sql[] =
    "SELECT * FROM temp.dust_locks WHERE (SELECT max(name GLOB 'lock:*') FROM temp.dust_status) ORDER BY name";

static const char database_sums_sql[] =
    "SELECT count(*) AS n, sum(state = 'awake') AS awake, sum(state = 'failed') AS failed, "
    "sum(state = 'blocked') AS blocked, sum(bytes) AS bytes FROM temp.dust_databases";

/* The store of `dust run --files` is not served, so it is not listed. */
static const char databases_sql[] = "SELECT * FROM temp.dust_databases WHERE '/' || name NOT GLOB '*/" FILE_STORE_PREFIX
                                    "?*" FILE_STORE_SUFFIX "' ORDER BY name";

/* Reads the tables that `parts` asks for into the view. Most tables are optional: an offline member lists no members. */
static bool read_parts(struct session *s, unsigned parts, struct view *v, char error[HTTP_ERROR_MAX])
{
    const struct {
        enum view_part part;
        enum { OPTIONAL, REQUIRED } need;
        enum shape shape;
        json_object **out;
        const char *sql;
    } tables[] = {
        {VIEW_STATUS, REQUIRED, SHAPE_PAIRS, &v->status, "SELECT name, value FROM temp.dust_status"},
        {VIEW_MEMBERS, OPTIONAL, SHAPE_ROWS, &v->members, "SELECT * FROM temp.dust_members ORDER BY id"},
        {VIEW_METRICS, REQUIRED, SHAPE_PAIRS, &v->metrics, "SELECT name, value FROM temp.dust_metrics"},
        {VIEW_HISTOGRAMS, OPTIONAL, SHAPE_ROWS, &v->histograms, "SELECT * FROM temp.dust_histograms"},
        {VIEW_ARCHIVES, OPTIONAL, SHAPE_ROWS, &v->archives, archives_sql},
        {VIEW_HEALTH, OPTIONAL, SHAPE_ROWS, &v->health, "SELECT * FROM temp.dust_health"},
        {VIEW_HEALTH, OPTIONAL, SHAPE_ROWS, &v->reports, "SELECT * FROM temp.dust_reports"},
        {VIEW_HEALTH, OPTIONAL, SHAPE_ROWS, &v->starts, "SELECT * FROM temp.dust_starts"},
        {VIEW_PROGRAMS, OPTIONAL, SHAPE_ROWS, &v->programs, "SELECT * FROM temp.dust_programs ORDER BY member, name"},
        {VIEW_FEEDS, OPTIONAL, SHAPE_ROWS, &v->feeds, "SELECT * FROM temp.dust_feeds"},
        {VIEW_LOCKS, OPTIONAL, SHAPE_ROWS, &v->locks, locks_sql},
        {VIEW_DATABASES, REQUIRED, SHAPE_ROWS, &v->databases, databases_sql},
        {VIEW_TROUBLED_DATABASES, OPTIONAL, SHAPE_ROWS, &v->databases, TROUBLED_DATABASES},
        {VIEW_DATABASE_SUMS, OPTIONAL, SHAPE_ROWS, &v->database_sums, database_sums_sql},
    };

    for (size_t i = 0; i < sizeof tables / sizeof tables[0]; i++) {
        bool is_wanted = tables[i].part == VIEW_STATUS || (parts & tables[i].part) != 0;
        bool is_read;

        if (!is_wanted) {
            continue;
        }
        is_read = read_table(s, tables[i].sql, tables[i].shape, tables[i].out, error);
        if (*tables[i].out == NULL) {
            return false; /* Memory has run out. */
        }
        if (!is_read && tables[i].need == REQUIRED) {
            return false;
        }
    }
    return true;
}

/* Reads the chosen parts of the member's state into `v`, with a stale read, which needs no leader. */
bool view_read(struct http_request *r, unsigned parts, struct view *v)
{
    struct session *s = session_take(r, SESSION_OWN, LEVEL_STALE);
    char error[HTTP_ERROR_MAX];
    bool ok;

    *v = (struct view){0};
    if (s == NULL) {
        return false;
    }
    ok = read_parts(s, parts, v, error);
    session_give(s);
    if (!ok) {
        view_free(v);
        reply_error(r, 503, "cannot read the member's state: %s", error);
    }
    return ok;
}

/* Releases every part of a view, and leaves it empty. */
void view_free(struct view *v)
{
    json_object_put(v->status);
    json_object_put(v->metrics);
    json_object_put(v->members);
    json_object_put(v->histograms);
    json_object_put(v->archives);
    json_object_put(v->locks);
    json_object_put(v->health);
    json_object_put(v->reports);
    json_object_put(v->starts);
    json_object_put(v->programs);
    json_object_put(v->feeds);
    json_object_put(v->databases);
    json_object_put(v->database_sums);
    *v = (struct view){0};
}

json_object *view_leader(const struct view *v)
{
    for (size_t i = 0; i < json_object_array_length(v->members); i++) {
        json_object *member = json_object_array_get_idx(v->members, i);

        if (field_int(member, "is_leader") != 0) {
            return member;
        }
    }
    return NULL;
}
