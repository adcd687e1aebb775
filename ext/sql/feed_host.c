#include "ext/sql/feed_host.h"

#include <stdio.h>
#include <stdlib.h>

#include "raft/node/health_calls.h"
#include "vfs/file/file.h"

enum { ARG_PROBLEM, ARG_NUMBERS, ARGS };
enum { MEMBER, KIND, STATE, LAG, STATUS, PROBLEM, LOSS_AGE };

/* ---- in the host process ---- */

/* Decodes the report that feed_send_report has sent, and passes it to the member. */
static int take_report(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    struct unpack k = cell_get_blob(&args[ARG_NUMBERS]);
    uint64_t kind = unpack_uint(&k, 1);
    struct feed_report report = {.kind = kind == KIND_FEED ? KIND_FEED : KIND_WEBHOOK};

    report.health.state = (uint32_t)unpack_uint(&k, 4);
    report.health.lag_s = (uint32_t)unpack_uint(&k, 4);
    report.health.cause = (uint32_t)unpack_uint(&k, 4);
    report.health.loss_age_s = (uint32_t)unpack_uint(&k, 4);
    if (k.bad || kind >= FEED_KINDS || args[ARG_PROBLEM].type != CELL_TEXT) {
        return err_set(e, DUST_MISUSE, "the report about a change feed is malformed");
    }
    snprintf(report.problem, sizeof report.problem, "%s", args[ARG_PROBLEM].text);
    text_mend(report.problem);
    cell_int(row_new(out), 0);
    return node_report_feed(h->node, &report, e);
}

const struct callable feed_report_call = {"dust report feed", ARGS, 1, take_report, false};

/* Fills in the columns `status` and `problem`. Of another member, only the kind of the problem is known. */
static void describe_failure(struct rows *r, struct cell *c, const struct feed_report *report)
{
    static const char *const causes[FEED_CAUSES] = {[CAUSE_OTHER] = "that member's log has the cause",
        [CAUSE_UNREACHABLE] = "it cannot connect to the receiver",
        [CAUSE_CERTIFICATE] = "the receiver's certificate is not trusted",
        [CAUSE_TIMEOUT] = "the receiver does not answer in time",
        [CAUSE_CUT] = "the receiver closes the connection without an answer"};
    uint32_t cause = report->health.cause;
    char text[64];

    snprintf(text, sizeof text, "it answers with status %u", (unsigned)cause);

    /* A cause beyond the known ones is the receiver's HTTP status. */
    if (cause >= FEED_CAUSES) {
        cell_int(&c[STATUS], cause);
    }
    cell_text(r, &c[PROBLEM],
        report->problem[0] != '\0' ? report->problem
        : cause < FEED_CAUSES      ? causes[cause]
                                   : text);
}

/* Adds the row of one member's feed or webhook to dust_feeds. */
static void add_row(struct rows *r, const struct feed_row *row)
{
    static const char *const states[FEED_STATES] = {
        [FEED_WORKING] = "working", [FEED_STANDBY] = "standby", [FEED_FAILING] = "failing", [FEED_STOPPED] = "stopped"};
    const struct feed_health *health = &row->report.health;
    struct cell *c = row_new(r);

    cell_int(&c[MEMBER], row->member);
    cell_text(r, &c[KIND], row->report.kind == KIND_FEED ? "feed" : "webhook");
    cell_text(r, &c[STATE], states[health->state]);
    cell_int(&c[LAG], health->lag_s);
    if (health->state == FEED_FAILING || row->report.problem[0] != '\0') {
        describe_failure(r, c, &row->report);
    }
    if (health->loss_age_s != 0) {
        cell_int(&c[LOSS_AGE], health->loss_age_s);
    }
}

int feed_fill_table(struct hosted *h, const struct cell *args, struct rows *r, struct err *e)
{
    struct feed_row *rows;
    unsigned count;
    int rv = node_feeds(h->node, &rows, &count, e);

    (void)args;
    for (unsigned i = 0; i < count; i++) {
        add_row(r, &rows[i]);
    }
    free(rows);
    return rv;
}

/* ---- in the process of the feed ---- */

/* Encodes the state of a feed or webhook, and sends it to the member's host process. */
void feed_send_report(struct dfile *f, const struct feed_report *report)
{
    struct rows args = {.columns = ARGS}, answer = {.n = 0};
    struct hosted *h = registry_of(f->db);
    uint8_t bytes[17];
    struct pack k = {.p = bytes, .room = sizeof bytes};
    struct cell *c = row_new(&args);

    pack_uint(&k, report->kind, 1);
    pack_uint(&k, report->health.state, 4);
    pack_uint(&k, report->health.lag_s, 4);
    pack_uint(&k, report->health.cause, 4);
    pack_uint(&k, report->health.loss_age_s, 4);
    cell_text(&args, &c[ARG_PROBLEM], report->problem);
    cell_blob(&args, &c[ARG_NUMBERS], bytes, k.n);

    /* A failure is ignored, because the next report replaces this one. */
    if (h != NULL && !args.nomem) {
        (void)call_member(h, f, CALL_FUNCTION, &feed_report_call, &args, &answer, NULL);
    }
    rows_free(&args);
    rows_free(&answer);
}
