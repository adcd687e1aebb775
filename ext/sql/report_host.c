#include "ext/sql/report_host.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "raft/identity/start_values.h"
#include "raft/node/health_calls.h"
#include "vfs/util/clock.h"

static void put_keys(struct rows *r, struct cell *c, const struct health_line *line)
{
    char text[HEALTH_KEYS_MAX * (2 * HEALTH_KEY_BYTES + 1)] = "none";
    size_t n = 0;

    for (unsigned i = 0; i < line->n_keys && i < HEALTH_KEYS_MAX; i++) {
        const uint8_t *key = line->keys[i];

        n += (size_t)snprintf(text + n, sizeof text - n, "%s%02x%02x%02x", i != 0 ? " " : "", key[0], key[1], key[2]);
    }
    cell_text(r, c, text);
}

/* Adds one member's row to dust_reports. What its health line does not tell stays NULL. */
static void add_report(struct rows *r, const struct member_report *report)
{
    static const char *const conditions[CONDITIONS] = {[CONDITION_SOUND] = "sound",
        [CONDITION_CATCHING_UP] = "catching up",
        [CONDITION_DATABASE_MISSING] = "database missing",
        [CONDITION_DATABASE_BLOCKED] = "database blocked",
        [CONDITION_DATABASE_FAILED] = "database failed",
        [CONDITION_OFFLINE] = "offline",
        [CONDITION_DISK_FULL] = "disk full"};
    const struct health_line *line = &report->line;
    struct cell *c = row_new(r);

    cell_int(&c[0], line->id);
    cell_int(&c[1], report->is_current);
    cell_int(&c[2], report->is_connected);
    if (line->condition != CONDITION_UNKNOWN) {
        cell_text(r, &c[3], line->condition < CONDITIONS ? conditions[line->condition] : "unknown");
        put_keys(r, &c[5], line);
        cell_int(&c[6], line->refuses_key != 0);
        cell_int(&c[11], (line->flags & HEALTH_NO_READ_LEASE) != 0);
    }
    if (line->database != 0) {
        cell_int(&c[4], line->database);
    }
    if (line->disk_bytes != 0) {
        cell_int(&c[7], line->disk_free_bytes);
        cell_int(&c[8], line->disk_bytes);
    }
    if (report->writer.grant != 0) {
        cell_int(&c[9], (uint64_t)report->writer.process);
        cell_int(&c[10], clock_ms() - report->writer.since_ms);
    }
    if (line->unheard != 0) {
        cell_int(&c[12], line->unheard);
        cell_int(&c[13], line->unheard_ms);
    }
}

static void add_records(struct rows *r, const struct member_report *report, bool of_services)
{
    struct start_record record;

    for (size_t offset = 0; start_records_next(&report->starts, &offset, &record);) {
        struct cell *c;

        if (start_kind_is_service(record.field[START_KIND]) != of_services) {
            continue;
        }
        c = row_new(r);
        if (r->nomem) { /* the cells that stand in for a row are too few */
            return;
        }
        cell_int(&c[0], report->line.id);
        for (unsigned i = 0; 1 + i < r->columns; i++) {
            cell_text(r, &c[1 + i], i == START_STATUS && record.field[i][0] == '\0' ? "{}" : record.field[i]);
        }
    }
}

int reports_fill_table(struct hosted *h, const struct cell *args, struct rows *r, struct err *e)
{
    struct member_report *reports;
    unsigned count;
    int rv = node_reports(h->node, &reports, &count, e);

    (void)args;
    for (unsigned i = 0; i < count; i++) {
        add_report(r, &reports[i]);
    }
    free(reports);
    return rv;
}

/* The services of all members come first. The doctor relies on that. */
int starts_fill_table(struct hosted *h, const struct cell *args, struct rows *r, struct err *e)
{
    struct member_report *reports;
    unsigned count;
    int rv = node_reports(h->node, &reports, &count, e);

    (void)args;
    for (unsigned i = 0; i < count; i++) {
        add_records(r, &reports[i], true);
    }

    /* A caller that does not ask for the status would take the auxiliary rows for services. */
    for (unsigned i = 0; i < count && r->columns == STARTS_COLUMNS; i++) {
        add_records(r, &reports[i], false);
    }
    free(reports);
    return rv;
}

/* ---- dust_feeds, from what tools/dust/changes/feed/feed_status.c publishes ---- */

/* Returns the values of a member's feed or webhook: "" if it has stopped, and NULL if there is none. Of two processes, one
 * that is idle or has stopped does not hide the other. */
static const char *find_feed(const struct member_report *report, const char *kind)
{
    struct start_record record;
    const char *found = NULL;
    char state[16];

    for (size_t offset = 0; start_records_next(&report->starts, &offset, &record);) {
        const char *values = start_record_has(&record, START_STATE, START_ALIVE) ? record.field[START_STATUS] : "";
        bool is_idle = strcmp(start_value(values, "state", state, sizeof state), "standby") == 0;

        if (start_record_has(&record, START_KIND, kind) &&
            (found == NULL || found[0] == '\0' || (values[0] != '\0' && !is_idle))) {
            found = values;
        }
    }
    return found;
}

/* `self` is this member's report. */
static void add_feed(
    struct rows *r, const struct member_report *report, const struct member_report *self, const char *kind)
{
    int64_t ahead_ms = health_clock_ahead_ms(&report->line, &self->line);
    const char *values = find_feed(report, kind);
    char text[ERR_TEXT_MAX];
    struct cell *c;

    /* A member that has fallen silent without stopping in order may have been the only one with the webhook. */
    if (values != NULL && report != self && !report->is_recent) {
        values = strcmp(kind, START_WEBHOOK) == 0 && (report->line.flags & HEALTH_STOPPING) == 0 ? "" : NULL;
    }
    if (values == NULL) {
        return;
    }
    c = row_new(r);
    cell_int(&c[0], report->line.id);
    cell_text(r, &c[1], kind);
    cell_text(r, &c[2], values[0] != '\0' ? start_value(values, "state", text, sizeof text) : START_STOPPED);
    cell_int(&c[3], start_age_ms(values, "behind_since_ms", ahead_ms) / 1000);
    if (start_number(values, "http_status") != 0) {
        cell_int(&c[4], (uint64_t)start_number(values, "http_status"));
    }
    if (start_value(values, "problem", text, sizeof text)[0] != '\0') {
        text_mend(text);
        cell_text(r, &c[5], text);
    }
    if (start_number(values, "lost_ms") != 0) {
        cell_int(&c[6], MAX(start_age_ms(values, "lost_ms", ahead_ms) / 1000, 1));
    }
}

int feeds_fill_table(struct hosted *h, const struct cell *args, struct rows *r, struct err *e)
{
    struct member_report *reports;
    unsigned count;
    int rv = node_reports(h->node, &reports, &count, e);

    (void)args;
    if (count != 0) {
        node_load_auxiliary(h->node, &reports[0].starts);
    }
    for (unsigned i = 0; i < count; i++) {
        add_feed(r, &reports[i], &reports[0], START_FEED);
        add_feed(r, &reports[i], &reports[0], START_WEBHOOK);
    }
    free(reports);
    return rv;
}
