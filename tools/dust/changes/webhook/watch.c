#include "tools/dust/changes/webhook/watch.h"

#include <stdio.h>

#include "tools/dust/archive/aws/http_client.h"
#include "tools/dust/changes/feed/reader.h"
#include "vfs/util/clock.h"
#include "vfs/util/wall_clock.h"

#define REPORT_MS 500u
#define FAILING_MS 3000u /* a shorter failure is not reported */

/* Does a change wait? *time_us is then its commit, or 0 if that is not known. */
static bool find_waiting(const struct watch *w, const struct election *el, uint64_t *time_us)
{
    const struct feed_cursor after = {.index = election_position(el), .cluster = el->cluster};
    struct feed_piece piece = {.time_us = 0};
    struct feed_reader *reader;
    struct err e;
    int rv = feed_reader_open(&(struct feed_query){.path = w->path, .form = FORM_RQLITE, .after = &after}, &reader, &e);

    if (rv == DUST_OK) {
        rv = feed_reader_next(reader, &piece, &e);
        feed_reader_close(reader);
    }
    *time_us = piece.time_us;

    /* Changes that this member's feed no longer has are waiting too. */
    return rv == DUST_OK || rv == DUST_STALE;
}

/* Returns the age of the oldest change that has not been delivered, or 0 if there is none. */
static uint32_t measure_lag_s(struct watch *w, const struct election *el)
{
    uint64_t time_us, now_us = wall_clock_us();

    if (!find_waiting(w, el, &time_us)) {
        w->waiting_ms = 0;
        return 0;
    }
    if (w->waiting_ms == 0) {
        w->waiting_ms = clock_ms();
    }

    /* Its commit time is not known, so count from when changes were first seen to wait. */
    if (time_us == 0) {
        return (uint32_t)((clock_ms() - w->waiting_ms) / 1000);
    }
    return time_us < now_us ? (uint32_t)((now_us - time_us) / 1000000) : 0;
}

/* Publishes the webhook's state and lag, once in REPORT_MS. */
void watch_tick(struct watch *w, const struct election *el)
{
    struct feed_report r = {.kind = START_WEBHOOK};

    if (clock_ms() - w->reported_ms < REPORT_MS) {
        return;
    }
    w->reported_ms = clock_ms();
    if (el->delivered != w->failed_at) { /* another member has delivered */
        watch_note_success(w);
    }
    r.state = el->claim.token != 0 ? "working" : "standby";
    r.lag_s = measure_lag_s(w, el);
    r.loss_age_s = w->lost_ms != 0 ? (uint32_t)((clock_ms() - w->lost_ms) / 1000 + 1) : 0;
    if (w->failing_ms != 0 && clock_ms() - w->failing_ms >= FAILING_MS) {
        r.state = "failing";
        r.http_status = w->cause >= REQUEST_CAUSES ? w->cause : 0;
        r.problem = w->problem;
    }
    feed_status_publish(&w->status, w->path, r);
}

void watch_note_failure(struct watch *w, const struct election *el, uint32_t cause, const struct err *e)
{
    if (w->failing_ms == 0) {
        w->failing_ms = clock_ms();
    }
    w->failed_at = el->delivered;
    w->cause = cause;
    snprintf(w->problem, sizeof w->problem, "%s", e->text);
}

void watch_note_success(struct watch *w)
{
    w->failing_ms = 0;
}

void watch_note_loss(struct watch *w)
{
    w->lost_ms = clock_ms();
}
