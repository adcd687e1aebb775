#include "tools/dust/http/data/reader.h"

#include <microhttpd.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/sql/member.h"
#include "tools/dust/http/sql/results.h"
#include "tools/dust/http/sql/script.h"
#include "tools/dust/http/util/keywords.h"
#include "vfs/util/clock.h"

#define NOT_A_QUERY "attempt to change database via query operation"
#define RETRY_MS 10

struct reader {
    struct server *server;
    struct session *session; /* NULL once the whole response has been produced */
    struct body body;
    struct read_options options;
    struct summary summary;
    struct output out;
    size_t sent; /* bytes of the output's buffer */

    /* The item that is being answered. */
    size_t item;
    struct rows rows; /* of its last statement; rows.stmt is NULL between items */
    struct output_place result_start;
    uint64_t started_us, used_us;
    char error[HTTP_ERROR_MAX];
};

/* Gives the session back, with the busy timeout that take_snapshot has cleared. */
static void give_session(struct reader *rd)
{
    if (rd->session != NULL) {
        sqlite3_busy_timeout(session_db(rd->session), (int)rd->server->options.statement_ms);
        session_give(rd->session);
        rd->session = NULL;
    }
}

static void reader_free(void *ctx)
{
    struct reader *rd = ctx;

    sqlite3_finalize(rd->rows.stmt);
    rows_release(&rd->rows);
    give_session(rd);
    output_free(&rd->out);
    body_free(&rd->body);
    free(rd);
}

/* ---- one item ---- */

static bool is_out_of_time(const struct reader *rd)
{
    return rd->used_us / 1000 >= rd->options.statement_ms;
}

/* Replaces SQLite's text where rqlite has one of its own. */
static void reword_error(struct reader *rd, int rc)
{
    enum interruption why = session_interruption(rd->session);
    const char *text = NULL;

    if (rc == SQLITE_READONLY) {
        text = NOT_A_QUERY;
    } else if (rc == SQLITE_INTERRUPT && (why == INTERRUPTION_TIMEOUT || is_out_of_time(rd))) {
        text = "query timeout";
    } else if (rc == SQLITE_INTERRUPT && why != INTERRUPTION_NONE) {
        rd->summary.error = why == INTERRUPTION_STOPPING ? NOT_READY : "the client has closed its connection";
    }
    if (text != NULL) {
        snprintf(rd->error, sizeof rd->error, "%s", text);
    }
}

static int note_error(struct reader *rd, int rc)
{
    if (rc != SQLITE_ROW && rc != SQLITE_DONE) {
        snprintf(rd->error, sizeof rd->error, "%s", session_error(rd->session));
    }
    return rc;
}

/* Runs the statements before the last, whose rows nobody sees. Returns SQLITE_ROW if the last one is in rd->rows. */
static int prepare_last(struct reader *rd)
{
    struct script script = script_start(&rd->body.items[rd->item]);
    int rc = SQLITE_DONE;

    while (rc == SQLITE_DONE && !script_done(&script)) {
        enum sql_kind kind = sql_kind(script.sql);
        sqlite3_stmt *stmt;

        rc = script_next(&script, rd->session, &stmt, rd->error);
        if (rc != SQLITE_OK) {
            break;
        }
        if (kind != SQL_READ && !sqlite3_stmt_readonly(stmt)) {
            rc = SQLITE_READONLY;
        } else if (stmt == NULL || kind == SQL_BEGIN || kind == SQL_SAVEPOINT || kind == SQL_END) {
            rc = SQLITE_DONE; /* the request has its own transaction */
        } else if (script_done(&script)) {
            rd->rows = (struct rows){.stmt = stmt, .out = &rd->out, .shape = rd->options.shape};
            return SQLITE_ROW;
        } else {
            rc = note_error(rd, sqlite3_step(stmt));
            if (rc == SQLITE_ROW) {
                rc = SQLITE_DONE;
            }
        }
        sqlite3_finalize(stmt);
    }
    return rc;
}

/* Closes the current item's result, with its error unless `rc` is SQLITE_DONE, and moves to the next item. */
static void end_result(struct reader *rd, int rc)
{
    /* If none of the result has been sent, the error replaces it. Otherwise the error follows its rows. */
    if (rc != SQLITE_DONE && output_holds(&rd->out, rd->result_start)) {
        output_cut(&rd->out, rd->result_start);
        output_open(&rd->out, '{');
        if (rd->options.errors_have_rows) {
            output_key(&rd->out, "rows");
            output_literal(&rd->out, "[]");
        }
    }
    if (rc != SQLITE_DONE) {
        reword_error(rd, rc);
        output_key(&rd->out, "error");
        output_string(&rd->out, rd->error);
    } else if (rd->options.shape.timings) {
        results_put_time(&rd->out, rd->started_us);
    }
    output_close(&rd->out, '}');
    sqlite3_finalize(rd->rows.stmt);
    rows_release(&rd->rows);
    rd->used_us = 0;
    rd->item++;
}

/* Works on the current item until it is answered or the output is full. */
static void work_on_item(struct reader *rd)
{
    uint64_t now_us = clock_us();
    int rc = SQLITE_ROW;

    /* Only the time in this function counts, so each call gets what is left. A limit of 0 would mean none. */
    if (is_out_of_time(rd)) {
        sqlite3_interrupt(session_db(rd->session));
    } else {
        session_limit(rd->session, rd->options.statement_ms - rd->used_us / 1000);
    }
    if (rd->rows.stmt == NULL) {
        rd->started_us = now_us;
        rd->result_start = rd->out.at;
        output_open(&rd->out, '{');
        rc = prepare_last(rd);
    }
    if (rc == SQLITE_ROW) {
        rc = note_error(rd, rows_write(&rd->rows));
    }
    session_limit(rd->session, 0);
    rd->used_us += clock_us() - now_us;
    if (rc != SQLITE_ROW) {
        end_result(rd, rc);
    }
}

/* ---- the response ---- */

/* Produces the response until the output is full or complete. In the second case it gives the session back. */
static void fill_output(struct reader *rd)
{
    while (rd->session != NULL && !output_full(&rd->out)) {
        if (rd->item == rd->body.n_items || rd->summary.error != NULL) {
            results_end(&rd->out, rd->summary);
            give_session(rd);
        } else if (rd->body.items[rd->item].size == 0) {
            rd->item++;
        } else {
            work_on_item(rd);
        }
    }
}

/* The `read` of the response's stream. It produces more only when the client has taken the whole buffer. */
static ssize_t read_more(void *ctx, char *out, size_t max)
{
    struct reader *rd = ctx;
    size_t n;

    if (rd->sent == rd->out.size) {
        output_taken(&rd->out);
        rd->sent = 0;
        fill_output(rd);
    }
    n = rd->out.size - rd->sent < max ? rd->out.size - rd->sent : max;
    if (rd->out.failed || n == 0) {
        return rd->out.failed ? STREAM_FAILED : STREAM_END;
    }
    memcpy(out, rd->out.buffer + rd->sent, n);
    rd->sent += n;
    return (ssize_t)n;
}

/* ---- the snapshot ---- */

/* Begins a read transaction, and reads once, which fixes its snapshot. Returns SQLite's primary code. */
static int try_snapshot(struct reader *rd)
{
    sqlite3 *db = session_db(rd->session);

    return sqlite3_exec(db, sqlite3_get_autocommit(db) ? "BEGIN;" SQL_LOAD_SCHEMA : SQL_LOAD_SCHEMA, NULL, NULL, NULL) &
           0xff;
}

/* Takes a snapshot that a majority has confirmed, and tries again for as long as a leader is known and there is
 * time. */
static int linearizable_snapshot(struct reader *rd)
{
    uint64_t until = clock_ms() + rd->options.confirm_ms;
    int rc = member_lost_leader(rd->server, rd->session) ? SQLITE_BUSY : try_snapshot(rd);

    while (rc == SQLITE_BUSY && member_has_leader(rd->server, rd->session) && clock_ms() < until &&
           !atomic_load(&rd->server->stopping)) {
        poll(NULL, 0, RETRY_MS);
        rc = try_snapshot(rd);
    }
    return rc;
}

/* Takes a snapshot that is no older than `freshness`. In rqlite, `freshness` does not count on the leader. Here the
 * leader has a majority confirm its data instead. */
static int fresh_snapshot(struct reader *rd)
{
    int rc = try_snapshot(rd);

    if (rc == SQLITE_BUSY && member_leads(rd->session)) {
        session_set_level(rd->session, LEVEL_LINEARIZABLE, 0);
        rc = try_snapshot(rd);
    }
    return rc;
}

/* Takes the snapshot that the request's level needs. If there is none to be had, it replies and returns false. */
static bool take_snapshot(struct reader *rd, struct http_request *r)
{
    enum level level = rd->options.level;
    int rc = SQLITE_OK;

    sqlite3_busy_timeout(session_db(rd->session), 0); /* dust waits for an election by itself */
    if (level == LEVEL_LINEARIZABLE) {
        rc = linearizable_snapshot(rd);
    } else if (level == LEVEL_FRESH) {
        rc = fresh_snapshot(rd);
    } else if (rd->options.transaction) {
        rc = try_snapshot(rd);
    }
    if (rc == SQLITE_BUSY && level == LEVEL_LINEARIZABLE) {
        reply_error(r, MHD_HTTP_SERVICE_UNAVAILABLE, NO_LEADER);
    } else if (rc == SQLITE_BUSY && level == LEVEL_FRESH) {
        results_reply_none(r, (struct summary){.error = "stale read"});
    } else if (rc != SQLITE_OK) {
        results_reply_none(r, (struct summary){.error = session_error(rd->session)});
    }
    return rc == SQLITE_OK;
}

/* Runs a request that only reads, and replies with its results: at once if they are short, or else as a stream. */
void reader_reply(struct http_request *r, struct body *body, const struct read_options *options)
{
    struct reader *rd = calloc(1, sizeof *rd);

    if (rd == NULL) {
        reply_error(r, MHD_HTTP_SERVICE_UNAVAILABLE, "the server is out of memory. Retry later");
        return;
    }
    rd->server = r->server;
    rd->options = *options;
    rd->body = *body;
    *body = (struct body){0};
    rd->session = session_take(r, SESSION_READ, options->level);
    if (rd->session != NULL) {
        session_set_level(rd->session, options->level, options->freshness_ms);
    }
    if (rd->session == NULL || !take_snapshot(rd, r)) {
        reader_free(rd);
        return;
    }
    rd->summary.timed_since_us = options->shape.timings ? r->started_us : 0;
    rd->summary.raft_index = options->raft_index ? member_index(rd->session) : 0;
    rd->out.pretty = options->shape.pretty;
    results_begin(&rd->out);
    fill_output(rd);

    /* The session is still held only if the response has not fitted into one buffer, and so has to be streamed. */
    if (rd->session != NULL && !rd->out.failed) {
        reply_stream(r, MHD_HTTP_OK, TYPE_JSON, (struct stream){read_more, reader_free, rd});
    } else {
        results_reply(r, &rd->out);
        reader_free(rd);
    }
}
