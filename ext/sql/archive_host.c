#include "ext/sql/archive_host.h"

#include <stdio.h>
#include <stdlib.h>

#include "raft/node/health_calls.h"
#include "vfs/util/wall_clock.h"

_Static_assert(LOG_RECORDS_MAX + 64 <= LINK_BODY_MAX, "an answer has to fit into one message");

/* ---- arguments and answers ---- */

void archive_pack_text(struct pack *k, const char *text)
{
    pack_uint(k, strlen(text), 2);
    pack_bytes(k, text, strlen(text));
}

static void unpack_text(struct unpack *k, char *out, size_t size)
{
    size_t len = unpack_uint(k, 2);
    const char *text = unpack_bytes(k, len);

    snprintf(out, size, "%.*s", text != NULL ? (int)len : 0, text != NULL ? text : "");
    text_mend(out);
}

void archive_pack_cursor(struct pack *k, const struct log_cursor *cursor)
{
    pack_uint(k, cursor->index, 8);
    pack_bytes(k, cursor->head.b, sizeof cursor->head.b);
    pack_uint(k, cursor->chunk, 4);
    pack_uint(k, cursor->pending, 8);
    pack_uint(k, cursor->is_shared, 1);
}

/* Decodes a position in the log. */
static bool unpack_cursor(struct unpack *k, struct log_cursor *cursor)
{
    cursor->index = unpack_uint(k, 8);
    unpack_id(k, &cursor->head);
    cursor->chunk = (uint32_t)unpack_uint(k, 4);
    cursor->pending = unpack_uint(k, 8);
    cursor->is_shared = unpack_uint(k, 1) != 0;
    return !k->bad;
}

static void pack_version(struct pack *k, const struct node_version *version)
{
    pack_bytes(k, version->cluster.b, sizeof version->cluster.b);
    pack_uint(k, version->member, 8);
    pack_bytes(k, version->id.b, sizeof version->id.b);
    pack_uint(k, version->index, 8);
    pack_uint(k, version->time_us, 8);
    pack_uint(k, version->database, 8);
    pack_uint(k, version->is_shared, 1);
}

bool archive_unpack_version(struct unpack *k, struct node_version *version)
{
    unpack_id(k, &version->cluster);
    version->member = unpack_uint(k, 8);
    unpack_id(k, &version->id);
    version->index = unpack_uint(k, 8);
    version->time_us = unpack_uint(k, 8);
    version->database = unpack_uint(k, 8);
    version->is_shared = unpack_uint(k, 1) != 0;
    return !k->bad;
}

void archive_pack_report(struct pack *k, const struct archiver_report *report)
{
    archive_pack_text(k, report->url);
    pack_uint(k, report->state, 1);
    pack_uint(k, report->needs_after, 8);
    pack_uint(k, report->is_moving, 1);
    pack_uint(k, report->archived_index, 8);
    pack_uint(k, report->lag_ms, 8);
    pack_uint(k, report->snapshot_us, 8);
    pack_uint(k, report->errors, 8);
    pack_uint(k, report->error_us, 8);
    archive_pack_text(k, report->error);
    pack_uint(k, report->checked_us, 8);
    archive_pack_text(k, report->problem);
}

/* Decodes an archiver's report. A state that this version does not know counts as failing. False: it is malformed. */
static bool unpack_report(struct unpack *k, struct archiver_report *report)
{
    uint64_t state;

    unpack_text(k, report->url, sizeof report->url);
    state = unpack_uint(k, 1);
    report->state = state < ARCHIVER_STATES ? (enum archiver_state)state : ARCHIVER_FAILING;
    report->needs_after = unpack_uint(k, 8);
    report->is_moving = unpack_uint(k, 1) != 0;
    report->archived_index = unpack_uint(k, 8);
    report->lag_ms = unpack_uint(k, 8);
    report->snapshot_us = unpack_uint(k, 8);
    report->errors = unpack_uint(k, 8);
    report->error_us = unpack_uint(k, 8);
    unpack_text(k, report->error, sizeof report->error);
    report->checked_us = unpack_uint(k, 8);
    unpack_text(k, report->problem, sizeof report->problem);
    return !k->bad;
}

/* ---- the calls ---- */

static int malformed(struct err *e)
{
    return err_set(e, DUST_MISUSE, "malformed request from an archiver");
}

/* Answers ARCHIVE_CALL_VERSION. */
static int serve_version(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    struct unpack request = cell_get_blob(&args[0]);
    uint64_t seq = unpack_uint(&request, 8);
    uint64_t question = unpack_uint(&request, 1);
    struct node_version version;
    uint8_t bytes[96];
    struct pack answer = {.p = bytes, .room = sizeof bytes};
    int rv;

    if (request.bad || question > NODE_SHARED_START) {
        return malformed(e);
    }
    rv = node_version(h->node, (enum node_question)question, h->db->id, seq, &version, e);
    if (rv == DUST_OK) {
        pack_version(&answer, &version);
        cell_blob(out, row_new(out), bytes, answer.n);
    }
    return rv;
}

/* Answers ARCHIVE_CALL_READ_LOG. */
static int serve_read_log(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    struct unpack request = cell_get_blob(&args[0]);
    struct log_cursor from;
    uint8_t *records;
    size_t len;
    int rv;

    if (!unpack_cursor(&request, &from)) {
        return malformed(e);
    }
    rv = node_read_log(h->node, &from, &records, &len, e);
    if (rv != DUST_OK) {
        return rv;
    }
    cell_blob(out, row_new(out), records, len);
    free(records);
    return DUST_OK;
}

static int serve_report(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    struct unpack request = cell_get_blob(&args[0]);
    struct archiver_report report;

    (void)out;
    if (!unpack_report(&request, &report)) {
        return malformed(e);
    }
    return archivers_note(h->node, &report)
               ? DUST_OK
               : err_set(e, DUST_TOOBIG, "a member can be archived to at most %d targets. Stop another archiver",
                     ARCHIVERS_MAX);
}

static int serve_others(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    struct unpack request = cell_get_blob(&args[0]);
    char url[ARCHIVER_URL_MAX];
    uint8_t answer;

    unpack_text(&request, url, sizeof url);
    if (request.bad) {
        return malformed(e);
    }
    answer = node_others_archive(h->node, url);
    cell_blob(out, row_new(out), &answer, sizeof answer);
    return DUST_OK;
}

const struct callable archive_calls[ARCHIVE_CALLS] = {
    [ARCHIVE_CALL_VERSION] = {"archive version", 1, 1, serve_version, false},
    [ARCHIVE_CALL_READ_LOG] = {"archive read log", 1, 1, serve_read_log, false},
    [ARCHIVE_CALL_REPORT] = {"archive report", 1, 1, serve_report, false},
    [ARCHIVE_CALL_OTHERS] = {"archive others", 1, 1, serve_others, false},
};

/* ---- what users see ---- */

static const char *const state_names[ARCHIVER_STATES] = {
    "starting", "uploading", "standby", "failing", "refused", "stopped", "stopped"};

static void cell_time(struct rows *r, struct cell *c, uint64_t time_us)
{
    char text[TIME_TEXT_SIZE];

    if (time_us != 0) {
        cell_text(r, c, time_text(time_us, text));
    }
}

/* NULL, with *n 0, if memory runs out. */
static struct archiver_report *list_reports(struct hosted *h, struct rows *r, unsigned *n)
{
    struct archiver_report *list = malloc(ARCHIVERS_MAX * sizeof *list);

    *n = list != NULL ? archivers_list(h->node, list) : 0;
    r->nomem = r->nomem || list == NULL;
    return list;
}

/* Fills dust_archives with a row for each archiver that has reported to this member. */
int archive_fill_table(struct hosted *h, const struct cell *args, struct rows *r, struct err *e)
{
    unsigned n;
    struct archiver_report *list = list_reports(h, r, &n);

    (void)args;
    (void)e;
    for (unsigned i = 0; i < n; i++) {
        struct cell *c = row_new(r);

        cell_text(r, &c[0], list[i].url);
        cell_text(r, &c[1], state_names[list[i].state]);
        cell_int(&c[2], list[i].archived_index);
        cell_int(&c[3], list[i].lag_ms);
        cell_time(r, &c[4], list[i].snapshot_us);
        cell_int(&c[5], list[i].errors);
        cell_time(r, &c[6], list[i].error_us);
        if (list[i].error_us != 0) {
            cell_text(r, &c[7], list[i].error);
        }
        cell_time(r, &c[8], list[i].checked_us);
        if (list[i].problem[0] != '\0') {
            cell_text(r, &c[9], list[i].problem);
        }
    }
    free(list);
    return DUST_OK;
}

/* Adds the archivers to dust_status: the state of each, the position of the slowest, and the most recent error. */
void archive_add_status(struct hosted *h, struct rows *r)
{
    unsigned n;
    struct archiver_report *list = list_reports(h, r, &n), *slowest = list, *failed = list;
    char name[32], time[TIME_TEXT_SIZE], line[ARCHIVER_URL_MAX + ERR_TEXT_MAX + 128];

    for (unsigned i = 0; i < n; i++) {
        slowest = list[i].lag_ms > slowest->lag_ms ? &list[i] : slowest;
        failed = list[i].error_us > failed->error_us ? &list[i] : failed;
        snprintf(name, sizeof name, "archive_%u", i + 1);
        snprintf(line, sizeof line, "%s: %s", list[i].url, state_names[list[i].state]);
        cell_text(r, row_new_named(r, name), line);
    }
    if (n != 0) {
        cell_int(row_new_named(r, "archive_index"), slowest->archived_index);
        cell_int(row_new_named(r, "archive_lag_ms"), slowest->lag_ms);
    }
    if (n != 0 && failed->error_us != 0) {
        snprintf(line, sizeof line, "%s %s: %s", time_text(failed->error_us, time), failed->url, failed->error);
        cell_text(r, row_new_named(r, "archive_last_error"), line);
    }
    free(list);
}
