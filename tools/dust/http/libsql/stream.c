#include "tools/dust/http/libsql/stream.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define STORED_HEADER_BYTES offsetof(struct stored_sql, text)

/* ---- settings ---- */

/* With the empty one at their end. */
static size_t size_of_settings(const char *settings)
{
    const char *end = settings;

    while (*end != '\0') {
        end += strlen(end) + 1;
    }
    return (size_t)(end - settings) + 1;
}

static bool have_one_name(const char *a, const char *b)
{
    struct sql_pragma first, second;

    /* What comes before the name may name a schema. */
    return sql_pragma_with_argument(a, &first) && sql_pragma_with_argument(b, &second) &&
           first.name - a == second.name - b && first.name_size == second.name_size &&
           strncasecmp(a, b, (size_t)(first.name - a) + first.name_size) == 0;
}

bool stream_keep_setting(struct sql_stream *s, const char *sql, size_t size)
{
    char kept[SETTINGS_BYTES_MAX] = "", *end = kept;

    for (const char *old = s->settings; *old != '\0'; old += strlen(old) + 1) {
        if (!have_one_name(old, sql)) {
            end = stpcpy(end, old) + 1;
        }
    }
    if ((size_t)(end - kept) + size + 2 > sizeof kept) {
        return false;
    }
    memcpy(end, sql, size);
    memcpy(s->settings, kept, sizeof kept);
    return true;
}

/* ---- packing ---- */

void *stream_pack(const struct sql_stream *s, size_t *size)
{
    size_t settings_size = size_of_settings(s->settings);
    char *packed, *p;

    *size = sizeof s->state + strlen(s->url) + 1 + strlen(s->pin) + 1 + settings_size + s->stored_bytes +
            s->n_stored * (STORED_HEADER_BYTES + 1);
    packed = malloc(*size);
    if (packed == NULL) {
        return NULL;
    }
    p = mempcpy(packed, &s->state, sizeof s->state);
    p = stpcpy(p, s->url) + 1;
    p = stpcpy(p, s->pin) + 1;
    p = mempcpy(p, s->settings, settings_size);
    for (const struct stored_sql *sql = s->stored; sql < s->stored + s->n_stored; sql++) {
        p = mempcpy(p, sql, STORED_HEADER_BYTES);
        p = mempcpy(p, sql->text, (size_t)sql->size + 1);
    }
    assert(p == packed + *size);
    return packed;
}

void stream_unpack(struct sql_stream *s, const char *packed, size_t size)
{
    const char *p;

    memcpy(&s->state, packed, sizeof s->state);
    s->url = packed + sizeof s->state;
    s->pin = s->url + strlen(s->url) + 1;
    p = s->pin + strlen(s->pin) + 1;
    memcpy(s->settings, p, size_of_settings(p));
    p += size_of_settings(p);
    while (p < packed + size) {
        struct stored_sql *sql = &s->stored[s->n_stored++];

        memcpy(sql, p, STORED_HEADER_BYTES);
        sql->text = p + STORED_HEADER_BYTES;
        s->stored_bytes += sql->size;
        p = sql->text + sql->size + 1;
    }
}

/* ---- stored SQL ---- */

static struct stored_sql *find(struct sql_stream *s, int32_t id)
{
    for (struct stored_sql *sql = s->stored; sql < s->stored + s->n_stored; sql++) {
        if (sql->id == id) {
            return sql;
        }
    }
    return NULL;
}

static struct kept_error store(struct sql_stream *s, const struct step *step)
{
    if (find(s, step->sql_id) != NULL) {
        return (struct kept_error){"SQL_EXISTS", "this sql_id is in use. Close it first, or choose another"};
    }
    if (s->n_stored == STORED_SQL_MAX || s->stored_bytes + step->item.size > STORED_SQL_BYTES_MAX) {
        return (struct kept_error){CODE_LIMIT, "a stream can store 256 SQL texts, of 1 MiB in all. Close some first"};
    }
    s->stored[s->n_stored++] = (struct stored_sql){step->sql_id, (uint32_t)step->item.size, step->item.sql};
    s->stored_bytes += step->item.size;
    return (struct kept_error){0};
}

static void forget(struct sql_stream *s, int32_t id)
{
    struct stored_sql *sql = find(s, id);

    if (sql != NULL) {
        s->stored_bytes -= sql->size;
        *sql = s->stored[--s->n_stored];
    }
}

static struct kept_error look_up(struct sql_stream *s, struct stream_request *request)
{
    for (struct step *step = request->steps; step < request->steps + request->n_steps; step++) {
        const struct stored_sql *sql = step->item.sql == NULL ? find(s, step->sql_id) : NULL;

        if (sql != NULL) {
            step->item.sql = sql->text;
            step->item.size = sql->size;
        } else if (step->item.sql == NULL) {
            return (struct kept_error){"SQL_NOT_FOUND", "this stream has stored no SQL under this sql_id"};
        }

        /* SQLite would stop there, and run "DELETE FROM t" without the WHERE that follows it. */
        if (strlen(step->item.sql) != step->item.size) {
            return (struct kept_error){"SQLITE_ERROR", SQL_HAS_NUL};
        }
    }
    return (struct kept_error){0};
}

void stream_prepare(struct sql_stream *s, struct pipeline *p)
{
    bool is_closed = false;

    for (struct stream_request *request = p->requests; request < p->requests + p->n_requests; request++) {
        if (is_closed) {
            request->refusal = (struct kept_error){"STREAM_CLOSED", "an earlier request has closed the stream"};
        } else if (request->type == REQUEST_STORE_SQL) {
            request->refusal = store(s, request->steps);
        } else if (request->type == REQUEST_CLOSE_SQL) {
            forget(s, request->steps->sql_id);
        } else {
            request->refusal = look_up(s, request);
        }
        is_closed = is_closed || request->type == REQUEST_CLOSE;
    }
}
