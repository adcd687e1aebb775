#include "ext/sql/attempt_functions.h"

#include <sqlite3ext.h>
#include <stdio.h>

#include "ext/conn/last_failure.h"
#include "vfs/file/reservation.h"
#include "vfs/store/lock_info.h"
#include "vfs/util/off_stack.h"

enum {
    RESERVE_MAX_MS = 1000, /* the wait cannot be interrupted */
    ESCAPE_SIZE = 6,       /* of one byte in JSON */
    ESCAPED_SIZE = ERR_TEXT_MAX * ESCAPE_SIZE,
};

static void fail(const struct conn *c, sqlite3_context *ctx, int rc, const char *text)
{
    c->lib->api->result_error(ctx, text, -1);
    c->lib->api->result_error_code(ctx, rc);
}

/* Returns why the lock has not come. */
static void cancel(const struct conn *c, sqlite3_context *ctx, struct dfile *f)
{
    struct err e;

    reservation_cancel(f);
    waiting_explain(f, &e);
    c->lib->api->result_text(ctx, e.text, -1, SQLITE_TRANSIENT);
}

static void ask(const struct conn *c, sqlite3_context *ctx, struct dfile *f, uint32_t ms)
{
    switch (reservation_ask(f, ms)) {
    case RESERVATION_HELD:
        c->lib->api->result_int(ctx, 1);
        break;
    case RESERVATION_WAITING:
        c->lib->api->result_int(ctx, 0);
        break;
    case RESERVATION_CUT_OFF:
        fail(c, ctx, SQLITE_BUSY, CUT_OFF_TEXT);
        break;
    case RESERVATION_REFUSED:
        break;
    }
}

void attempt_reserve(struct conn *c, sqlite3_context *ctx, sqlite3_value *ms)
{
    const sqlite3_api_routines *api = c->lib->api;
    bool cancels = api->value_type(ms) == SQLITE_NULL;
    int64_t wait_ms = api->value_int64(ms);
    struct dfile *f = c->files;

    if (!cancels && (api->value_numeric_type(ms) > SQLITE_FLOAT || wait_ms < 0 || wait_ms > RESERVE_MAX_MS)) {
        fail(c, ctx, SQLITE_ERROR, "dust_reserve(ms): expected a wait from 0 to 1000 ms, or NULL to give up");
        return;
    }
    if (api->get_autocommit(c->db) == 0 || (f != NULL && write_is_active(f->write_state))) {
        fail(c, ctx, SQLITE_ERROR,
            "dust_reserve(ms): a transaction is open on this connection: commit or roll back first");
        return;
    }
    last_failure_begin_attempt(c);

    /* With several databases, SQLite decides in which order their locks are taken. */
    if (f == NULL || f->next != NULL || f->forked) {
        return;
    }
    if (cancels) {
        cancel(c, ctx, f);
    } else {
        ask(c, ctx, f, (uint32_t)wait_ms);
    }
}

/* Writes an error's text as the inside of a JSON string. */
static void escape(char out[ESCAPED_SIZE], const char *text)
{
    for (const unsigned char *byte = (const unsigned char *)text; *byte != '\0'; byte++) {
        if (*byte < ' ' || *byte == '"' || *byte == '\\') {
            out += snprintf(out, ESCAPE_SIZE + 1, "\\u%04x", *byte);
        } else {
            *out++ = (char)*byte;
        }
    }
    *out = '\0';
}

void attempt_failure(struct conn *c, sqlite3_context *ctx, sqlite3_value *message)
{
    const sqlite3_api_routines *api = c->lib->api;
    const char *text = (const char *)api->value_text(message);
    OFF_STACK(char, cause, ESCAPED_SIZE);
    char id[VID_HEX_SIZE] = "";
    struct last_failure failure;
    char *json;

    if (c->files == NULL || text == NULL) {
        return;
    }
    failure = last_failure_judge(c, text);
    escape(cause, failure.cause != NULL ? failure.cause : "");
    if (!vid_none(&failure.unknown)) {
        vid_hex(&failure.unknown, id);
    }
    json = api->mprintf("{\"cause\":\"%s\",\"repeat\":%s,\"id\":\"%s\",\"after\":%llu}", cause,
        failure.may_repeat ? "true" : "false", id, (unsigned long long)failure.unknown_after);
    if (json == NULL) {
        api->result_error_nomem(ctx);
        return;
    }
    api->result_text(ctx, json, -1, api->free);
}
