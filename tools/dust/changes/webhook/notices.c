#include "tools/dust/changes/webhook/notices.h"

#include <inttypes.h>
#include <stdio.h>

#include "tools/dust/archive/aws/http_client.h"
#include "tools/dust/common/complain.h"
#include "vfs/util/clock.h"
#include "vfs/util/wall_clock.h"

#define WAITING_QUIET_MS 5000u
#define FAILURE_EVERY_MS 60000u /* for a receiver that fails now and then */
#define BEHIND_S 10u
#define BEHIND_EVERY_MS 300000u

/* `level` is "", "warning: " or "error: ". */
__attribute__((format(printf, 3, 4))) static void say(const struct notices *n, const char *level, const char *fmt, ...)
{
    char line[URL_ORIGIN_SIZE + ERR_TEXT_MAX + 256];
    int len = snprintf(line, sizeof line, "%sthe webhook to %s ", level, n->origin);
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(line + len, sizeof line - (size_t)len, fmt, ap);
    va_end(ap);
    n->log(line);
}

/* Decides whether `every_ms` have passed since the last time, and if so makes this the last time. */
static bool is_due(uint64_t *last_ms, uint64_t every_ms)
{
    bool is_time = *last_ms == 0 || clock_ms() - *last_ms >= every_ms;

    *last_ms = is_time ? clock_ms() : *last_ms;
    return is_time;
}

/* Some outcomes are never logged here: a member says itself that it has no leader, and a feed that it is starting or
 * cannot go on. */
void notice_election(struct notices *n, int rv, const struct err *e)
{
    if (rv != n->waiting_code) {
        n->waiting_code = rv;
        n->waiting_ms = clock_ms();
        n->has_told_waiting = n->has_told_waiting && rv != DUST_OK && rv != DUST_AGAIN;
    }
    if (rv != DUST_OK && rv != DUST_AGAIN && rv != DUST_BUSY && rv != DUST_NOLEADER && !n->has_told_waiting &&
        clock_ms() - n->waiting_ms >= WAITING_QUIET_MS) {
        n->has_told_waiting = true;
        say(n, label_of_failure(rv), "cannot start yet: %s", e->text);
    }
}

/* While the receiver is down, the members take turns, which is not worth a line each time. */
void notice_sending(struct notices *n, uint64_t after)
{
    if (!n->has_failed) {
        say(n, "", "is sent by this member now, with the changes after index %" PRIu64, after);
    }
}

void notice_resigning(struct notices *n, const char *why)
{
    say(n, "", "is left to another member: %s", why);
}

void notice_lacking(struct notices *n)
{
    if (!n->has_failed) {
        notice_resigning(n, "this one lacks changes that were not delivered");
    }
}

void notice_failure(struct notices *n, uint64_t after, const struct err *e)
{
    if (!n->has_failed && is_due(&n->failed_ms, FAILURE_EVERY_MS)) {
        n->has_failed = true;
        say(n, "error: ", "cannot deliver the changes after index %" PRIu64 ", and keeps trying: %s", after, e->text);
    }
}

void notice_delivery(struct notices *n)
{
    if (n->has_failed) {
        say(n, "", "delivers again");
    }
    n->has_failed = false;
}

void notice_gap(struct notices *n, uint64_t after, uint64_t end)
{
    if (after != n->gap_after) {
        say(n, "error: ",
            "misses transactions between index %" PRIu64 " and index %" PRIu64
            ", because no member keeps them. The receiver gets an event with an error, and has to read the tables "
            "again. Raise --changes-keep, and keep the members running",
            after, end);
    }
    n->gap_after = after;
}

void notice_beginning(struct notices *n, bool is_restored)
{
    say(n, "warning: ", "has told the receiver to read the tables again: %s",
        is_restored
            ? "the cluster was restored, so the indexes start again. If the receiver drops every index up to its "
              "last one, reset that, or it misses this message and those that follow"
            : "no member knows how far the last sender had come");
}

void notice_split(struct notices *n, uint64_t index, uint64_t limit)
{
    if (is_due(&n->split_ms, BEHIND_EVERY_MS)) {
        say(n, "",
            "sends the transaction at index %" PRIu64 " in parts of up to %" PRIu64
            " bytes, because a larger request has failed",
            index, limit);
    }
}

void notice_omitted_row(struct notices *n, uint64_t index, uint64_t size)
{
    if (is_due(&n->omitted_ms, FAILURE_EVERY_MS)) {
        say(n, "error: ",
            "has left out a row of %" PRIu64 " bytes at index %" PRIu64
            ", which the receiver refuses as too large. The receiver gets an event with an error for each such row. "
            "Raise its limit on the size of a request",
            size, index);
    }
}

void notice_backlog(struct notices *n, uint64_t after, uint64_t time_us)
{
    uint64_t now_us = wall_clock_us(), age_s = time_us != 0 && time_us < now_us ? (now_us - time_us) / 1000000 : 0;

    if (age_s >= BEHIND_S && is_due(&n->behind_ms, BEHIND_EVERY_MS)) {
        n->is_behind = true;
        say(n, "warning: ", "is %" PRIu64 " s behind: the changes after index %" PRIu64 " are waiting", age_s, after);
    } else if (age_s == 0 && n->is_behind) {
        n->is_behind = false;
        say(n, "", "has caught up");
    }
}
