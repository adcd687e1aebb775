#include "tools/dust/changes/feed/beginning.h"

#include <inttypes.h>
#include <stdio.h>

#include "tools/dust/archive/upload/source.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/wall_clock.h"

#define WHOLE_LOG 1U /* the first entry of a log is no transaction */

/* A search of the log for a change. */
struct search {
    uint64_t after, last;
    uint64_t origin;   /* only this member's transactions count; 0: every change does */
    uint64_t since_us; /* with `origin`: and only those from this time on */
};

static bool is_wanted(const struct follower *f, const struct search *s, const struct step *step)
{
    const struct account *a = ledger_find(&f->ledger, step->database);

    if (step->kind != ENVELOPE_CHUNK) {
        return s->origin == 0 && (step->kind == ENVELOPE_DROP || step->kind == ENVELOPE_RENAME);
    }

    /* Named locks and stores of files are in no event. */
    if ((step->entry.locks_len != 0 && step->entry.n_records == 0) || (a != NULL && is_file_store(a->name))) {
        return false;
    }
    return s->origin == 0 || (step->entry.origin == s->origin && step->entry.time_us >= s->since_us);
}

/* Returns false only if the whole range could be read, and has no such change. */
static bool may_have_change(struct follower *f, const struct search *s)
{
    struct log_cursor at = {.index = s->after, .is_shared = true};
    struct err ignored;

    while (at.index < s->last) {
        size_t len = 0;

        if (f->options->member.api->read_log(f->member, &at, f->records.data, &len, &ignored) != DUST_OK || len == 0) {
            return true;
        }
        for (size_t offset = 0; offset < len && at.index < s->last;) {
            struct step step;

            if (step_read(f->records.data, len, &offset, 0, &step, &ignored) != DUST_OK || is_wanted(f, s, &step)) {
                return true;
            }
            at.index = step.record.index;
        }
    }
    return false;
}

void beginning_note(struct beginning *b, const struct archiver_options *member)
{
    struct node_version head;
    struct err ignored;
    sqlite3 *db;

    b->time_us = wall_clock_us();
    if (source_open(member, &db, &ignored) == DUST_OK && member->api->head(db, &head, &ignored) == DUST_OK) {
        b->asked.index = head.index > WHOLE_LOG ? head.index : WHOLE_LOG;
        b->asked.cluster = cursor_check(&head.cluster);
        b->member = head.member;
        b->is_movable = feed_state_owed(b->state, b->asked.cluster) == 0;
    }
    sqlite3_close(db);
    if (b->is_movable) {
        feed_state_set_owed(b->state, b->asked.cluster, b->asked.index);
    }
}

void beginning_note_store(struct beginning *b, const struct follower *f)
{
    pthread_mutex_lock(&b->mutex);
    b->lacks_copies = !follower_has_started(f);
    b->resumed = f->progress.index;
    pthread_mutex_unlock(&b->mutex);
}

void beginning_note_pins(struct beginning *b, struct follower *f, uint64_t end)
{
    const struct search own = {b->asked.index, end, b->member, b->time_us};
    bool may_move = b->is_movable && cursor_check(&f->ledger.cluster) == b->asked.cluster && end > b->asked.index &&
                    !may_have_change(f, &own);

    /* feed_start may have returned during the search. */
    pthread_mutex_lock(&b->mutex);
    if (may_move && b->is_movable) {
        feed_state_set_owed(b->state, b->asked.cluster, end);
    }
    b->is_movable = false;
    pthread_mutex_unlock(&b->mutex);
}

struct feed_cursor beginning_fix(struct beginning *b)
{
    struct feed_cursor start = b->asked;

    pthread_mutex_lock(&b->mutex);
    b->is_movable = false;
    if (start.cluster != 0 && b->lacks_copies) {
        start.index = feed_state_owed(b->state, start.cluster);
    } else if (start.cluster != 0 && b->resumed > start.index) {
        start.index = b->resumed; /* a member that has just started may not have applied its log yet */
    }
    pthread_mutex_unlock(&b->mutex);
    return start;
}

/* Writes the event that stands for the transactions after the floor, up to the feed's index. */
static int report_gap(struct follower *f, struct err *e)
{
    const struct event_head head = {.index = f->progress.index,
        .version = randombytes_random() | 1,
        .is_merged = true,
        .since = f->progress.floor.index,
        .is_gap = true};
    char text[192];
    char line[sizeof text + 64];
    int rv;

    snprintf(text, sizeof text,
        "the changes after index %" PRIu64 " and up to index %" PRIu64
        " are missing, because the feed had no copy of the databases yet. Read the tables again",
        head.since, head.index);
    snprintf(line, sizeof line, "warning: the change feed tells its consumers: %s", text);
    f->options->member.log(line);
    events_begin(&f->events, &head);
    rv = events_choose_database(&f->events, f->root.first, true, e);
    if (rv == DUST_OK) {
        rv = events_add_error(&f->events, text, e);
    }
    return rv == DUST_OK ? events_end(&f->events, e) : rv;
}

int beginning_complete(struct beginning *b, struct follower *f, struct err *e)
{
    uint32_t cluster = cursor_check(&f->ledger.cluster);
    uint64_t owed = feed_state_owed(b->state, cluster);
    const struct search any = {.after = owed != 0 ? owed : WHOLE_LOG, .last = f->progress.index};

    f->progress.cluster = f->ledger.cluster;
    f->progress.floor = (struct feed_cursor){.index = any.after < any.last ? any.after : any.last, .cluster = cluster};
    f->progress.last = f->progress.floor;
    return may_have_change(f, &any) ? report_gap(f, e) : DUST_OK;
}
