#include "tools/dust/archive/restore/locate.h"

#include <inttypes.h>
#include <stdio.h>

#include "tools/dust/archive/core/generations.h"
#include "tools/dust/archive/core/timeline.h"
#include "tools/dust/archive/core/walk.h"
#include "tools/dust/archive/restore/recorded.h"
#include "tools/dust/archive/util/match.h"
#include "vfs/util/wall_clock.h"

struct search {
    struct archive *archive;
    const struct catalog *catalog;
    const struct restore_request *request;
    struct located *out;

    /* For WANTED_BEFORE, about the object that is being searched. */
    struct match match;
    bool has_match;
    uint64_t incomplete_texts, missing_texts;
};

/* ---- errors ---- */

/* Turns a missing or damaged log object into DUST_CORRUPT, and adds to the error how to restore the point before it. */
static int damaged_from(uint64_t name, int rv, struct err *e)
{
    if (rv != DUST_CORRUPT && rv != DUST_NOTFOUND) {
        return rv;
    }
    if (name != 0) {
        err_add(e, ". To restore what comes before it, use --index %" PRIu64, name - 1);
    }
    return DUST_CORRUPT;
}

/* Was the search limited to a generation that has others before it? */
static bool is_one_of_several_generations(const struct search *s)
{
    return s->request->generation != 0 && s->archive->generation.earlier != 0;
}

/* Says that the point is before the oldest one in the generation, and names that one. */
static int too_early(const struct search *s, struct err *e)
{
    const struct catalog *c = s->catalog;
    char time[TIME_TEXT_SIZE];
    struct header first;
    int rv = archive_get_header(s->archive, name_of_log(s->archive->generation.number, c->log.at[0]), &first, e);

    if (rv != DUST_OK) {
        return damaged_from(0, rv, e);
    }

    /* The start of the log has expired, so the oldest point is the first snapshot's. */
    if (first.kind == OBJECT_LOG && c->snapshots.n != 0) {
        first.to.head_index = c->snapshots.at[0].id.index;
        first.to.head_time_us = c->snapshots.at[0].id.time_us;
    }
    s->out->oldest_index = first.to.head_index;
    s->out->oldest_time_us = first.to.head_time_us;
    return err_set(e, DUST_NOTFOUND,
        "that point is before the oldest one that the archive keeps%s, which is index %" PRIu64
        " at %s. Choose a later point",
        is_one_of_several_generations(s) ? " in this generation" : "", first.to.head_index,
        time_text(first.to.head_time_us, time));
}

static int in_gap(const struct header *gap, struct err *e)
{
    char from[TIME_TEXT_SIZE], to[TIME_TEXT_SIZE];

    return err_set(e, DUST_REFUSED,
        "that point is in a gap, in which nothing was archived. Use --index %" PRIu64
        " for the last point before the gap (%s), or --index %" PRIu64 " for the first one after it (%s)",
        gap->from.head_index, time_text(gap->from.head_time_us, from), gap->to.head_index,
        time_text(gap->to.head_time_us, to));
}

/* ---- by index or time ---- */

static int get_object(const struct search *s, size_t place, struct fetched *object, struct err *e)
{
    uint64_t name = s->catalog->log.at[place];

    object->name = name_of_log(s->archive->generation.number, name);
    return damaged_from(name, archive_get(s->archive, object->name, &object->header, &object->body, e), e);
}

static int check_end(const struct search *s, const struct header *last, struct err *e)
{
    int rv = s->request->force ? DUST_OK : catalog_check_end(s->archive, s->catalog, &last->to, e);

    if (rv != DUST_OK) {
        err_add(e, ". To restore what is there, up to index %" PRIu64 ", add --force", last->to.head_index);
    }
    return rv;
}

static int find_end(const struct search *s, struct fetched *object, struct err *e)
{
    int rv = get_object(s, s->catalog->log.n - 1, object, e);

    if (rv != DUST_OK) {
        return rv;
    }
    s->out->point = object->header.to;
    s->out->is_end = true;
    s->out->chain_start = object->header.chain_start;
    return check_end(s, &object->header, e);
}

static int stop_after_wanted(struct walk *w, const struct step *step, struct err *e)
{
    const struct restore_request *r = ((const struct search *)w->ctx)->request;

    (void)e;
    w->is_done = r->wanted == WANTED_INDEX ? step->record.transaction_index > r->value
                                           : step->is_dated && step->time_us > r->value;
    return DUST_OK;
}

static int find_within(struct search *s, size_t place, const struct fetched *object, struct err *e)
{
    struct walk walk = {.archive = s->archive, .ctx = s, .on_step = stop_after_wanted};
    int rv = walk_object(&walk, object, e);

    s->out->point = walk.point;
    s->out->chain_start = object->header.chain_start;
    return damaged_from(s->catalog->log.at[place], rv, e);
}

/* Explains why the wanted index lies after the object that should hold it: the next object is missing, or the archive
 * ends there. */
static int after_object(const struct search *s, size_t place, const struct header *h, struct err *e)
{
    const struct catalog *c = s->catalog;
    int rv;

    if (place + 1 < c->log.n) {
        rv = missing_log_after(s->archive, h->to.at.index, c->log.at[place + 1] - 1, e);
    } else {
        rv = c->latest_error.code == DUST_OK ? catalog_check_end(s->archive, c, &h->to, e) : DUST_OK;
    }
    if (rv != DUST_OK) {
        return damaged_from(h->to.at.index + 1, rv, e);
    }
    return err_set(e, DUST_REFUSED,
        "the archive ends at index %" PRIu64 ". Choose an index up to that, or leave out --index to restore the end",
        h->to.head_index);
}

/* Finds the point at the wanted index, in the last object that begins at or before it. */
static int find_index(struct search *s, struct fetched *object, struct err *e)
{
    uint64_t index = s->request->value;
    size_t n = numbers_up_to(&s->catalog->log, index);
    const struct header *h = &object->header;
    int rv;

    if (n == 0 || index < s->catalog->oldest) {
        return too_early(s, e);
    }
    rv = get_object(s, n - 1, object, e);
    if (rv != DUST_OK) {
        return rv;
    }
    if (index > h->to.at.index) {
        return after_object(s, n - 1, h, e);
    }

    /* A start or a gap has no points before its end. */
    if (h->kind != OBJECT_LOG && index < h->to.at.index) {
        return h->kind == OBJECT_START ? too_early(s, e) : in_gap(h, e);
    }
    return find_within(s, n - 1, object, e);
}

/* Explains a time that lies before the object at `place` and in no earlier one: it is too early, or an object is
 * missing. */
static int before_object(const struct search *s, size_t place, struct fetched *object, struct err *e)
{
    uint64_t until = object->header.from.at.index;
    int rv;

    if (place == 0) {
        return too_early(s, e);
    }
    rv = get_object(s, place - 1, object, e);
    if (rv != DUST_OK) {
        return rv;
    }
    return damaged_from(
        object->header.to.at.index + 1, missing_log_after(s->archive, object->header.to.at.index, until, e), e);
}

/* Finds the point at the wanted time, in a log whose times never go back. */
static int find_in_order(struct search *s, const struct timeline *t, struct fetched *object, struct err *e)
{
    const struct header *h = &object->header;
    uint64_t time_us = s->request->value;
    size_t place;
    int rv = timeline_first_after(s->archive, s->catalog, t, time_us, &place, e);

    /* If no transaction is later than the time, the point is the end of the log. */
    if (rv != DUST_OK || place == s->catalog->log.n) {
        return rv == DUST_OK ? find_end(s, object, e) : rv;
    }
    rv = get_object(s, place, object, e);
    if (rv != DUST_OK || h->kind == OBJECT_START) {
        return rv == DUST_OK ? too_early(s, e) : rv;
    }

    /* The object begins after that time, so the point is not in it. */
    if (h->from.newest_time_us > time_us) {
        return before_object(s, place, object, e);
    }
    if (h->kind == OBJECT_GAP && (time_us != h->from.head_time_us || place == 0)) {
        return place == 0 ? too_early(s, e) : in_gap(h, e);
    }
    if (h->kind == OBJECT_GAP) { /* exactly the time of the last transaction before the gap */
        place--;
        rv = get_object(s, place, object, e);
    }
    return rv == DUST_OK ? find_within(s, place, object, e) : rv;
}

/* Finds the point at the wanted time, in a log whose times go back somewhere. The timeline chooses a place, which is
 * then found by its index. */
static int find_across_jumps(struct search *s, const struct timeline *t, struct fetched *object, struct err *e)
{
    struct restore_request by_index = {.wanted = WANTED_INDEX};
    struct search again = {.archive = s->archive, .catalog = s->catalog, .request = &by_index, .out = s->out};
    struct crossing crossing;
    int rv = timeline_cross(s->archive, s->catalog, t, s->request->value, &crossing, e);

    if (rv != DUST_OK) {
        return rv;
    }
    by_index.value = crossing.index;
    switch (crossing.kind) {
    case CROSSING_NONE:
        return too_early(s, e);
    case CROSSING_END:
        return find_end(s, object, e);
    case CROSSING_GAP:
        rv = get_object(s, numbers_up_to(&s->catalog->log, crossing.index) - 1, object, e);
        return rv == DUST_OK ? in_gap(&object->header, e) : rv;
    default:
        return find_index(&again, object, e);
    }
}

/* Notes a doubt if the times go back in or after an earlier generation. If a generation was begun with a slow clock,
 * the times of the ones before it seem to lie within it. */
static int doubt_earlier_generations(struct search *s, struct err *e)
{
    struct archive *a = s->archive;
    struct generation own = a->generation;
    int rv = DUST_OK;

    while (rv == DUST_OK && a->generation.earlier != 0 && s->out->doubt[0] == '\0') {
        struct generation next = a->generation;
        struct log_tail tail;

        rv = generation_enter(a, next.earlier, e);
        if (rv == DUST_OK) {
            rv = generation_tail(a, next.earlier, &tail, e);
        }
        if (rv == DUST_OK && tail.exists &&
            (tail.header.last_jump != 0 || tail.header.to.newest_time_us > next.created_us + CLOCK_TOLERANCE_US)) {
            snprintf(s->out->doubt, sizeof s->out->doubt, "they go back in or after generation %u", next.earlier);
        }
    }
    a->generation = own;
    return is_damage(rv) ? DUST_OK : rv;
}

/* Notes a doubt if the clock went back between the creation of this generation and its first log object. */
static int doubt_beginning(struct search *s, struct err *e)
{
    const struct generation *g = &s->archive->generation;
    struct header first;
    int rv;

    /* A time after both the predecessor's end and this generation's creation is not ambiguous. */
    if (g->earlier == 0 || (s->request->value >= g->earlier_end_us && s->request->value >= g->created_us)) {
        return DUST_OK;
    }
    rv = archive_get_header(s->archive, name_of_log(g->number, s->catalog->log.at[0]), &first, e);
    if (rv == DUST_OK && first.to.head_time_us <= s->request->value &&
        (first.to.head_time_us + CLOCK_TOLERANCE_US < g->earlier_end_us ||
            first.written_us + CLOCK_TOLERANCE_US < g->created_us)) {
        snprintf(s->out->doubt, sizeof s->out->doubt, "they go back at the beginning of generation %u", g->number);
    }
    return is_damage(rv) ? DUST_OK : rv;
}

/* Records why the times in the archive cannot be trusted, if a clock was wrong. */
static int note_doubt(struct search *s, const struct timeline *t, struct err *e)
{
    unsigned number = s->archive->generation.number;
    char time[TIME_TEXT_SIZE];
    int rv = doubt_beginning(s, e);

    if (t->jumps.n != 0) {
        snprintf(s->out->doubt, sizeof s->out->doubt, "they go back at or after index %" PRIu64 " of generation %u",
            s->catalog->log.at[t->jumps.at[t->jumps.n - 1]], number);
    } else if (t->end_time_us > wall_clock_us() + CLOCK_TOLERANCE_US) {
        snprintf(s->out->doubt, sizeof s->out->doubt, "generation %u ends in the future, at %s", number,
            time_text(t->end_time_us, time));
    }
    return rv == DUST_OK ? doubt_earlier_generations(s, e) : rv;
}

static int find_time(struct search *s, struct fetched *object, struct err *e)
{
    struct timeline t;
    int rv = timeline_load(s->archive, s->catalog, &t, e);

    if (rv == DUST_OK) {
        rv = note_doubt(s, &t, e);
    }
    if (rv == DUST_OK) {
        rv = t.jumps.n != 0 ? find_across_jumps(s, &t, object, e) : find_in_order(s, &t, object, e);
    }
    timeline_free(&t);
    return rv;
}

/* ---- by statement ---- */

void shorten_sql(const struct entry *entry, char out[SQL_SHOWN_MAX])
{
    bool is_long = entry->sql_len > SQL_SHOWN_MAX - sizeof "...";

    snprintf(out, SQL_SHOWN_MAX, "%.*s%s", (int)(is_long ? SQL_SHOWN_MAX - sizeof "..." : entry->sql_len), entry->sql,
        is_long ? "..." : "");
    text_mend(out);
}

/* Decides whether a record is about a database that the request searches. An id also finds what a database did under an
 * earlier name. */
static bool is_of_chosen_database(const struct restore_request *r, const struct step *step)
{
    if (r->databases == NULL) {
        return !recorded_for_files(step);
    }
    if (r->database_id != NULL && step->is_shared) {
        return step->kind != ENVELOPE_RENAME && step->database == *r->database_id;
    }
    for (unsigned i = 0; i < r->databases->n; i++) {
        if (step_may_concern(step, r->databases->items[i])) {
            return true;
        }
    }
    return false;
}

/* Records a transaction whose SQL contains the text. The records come in order, so the last match in an object wins. */
static int note_match(struct walk *w, const struct step *step, struct err *e)
{
    struct search *s = w->ctx;
    const struct entry *entry = &step->entry;

    (void)e;
    if (entry->part != 0 || !is_of_chosen_database(s->request, step)) {
        return DUST_OK;
    }
    if (!match_contains(&s->match, entry->sql, entry->sql_len)) {
        s->incomplete_texts += recorded_nothing(step) || recorded_in_part(step);
        s->missing_texts += recorded_nothing(step);
        return DUST_OK;
    }
    s->has_match = true;

    /* Only the incomplete texts after this match could hide a newer one. */
    s->incomplete_texts = s->missing_texts = 0;
    s->out->point = w->point;
    s->out->index = step->record.transaction_index;
    s->out->time_us = step->time_us;
    s->out->member = entry->origin;
    s->out->requests = recorded_requests(entry);
    s->out->database = step->database;
    s->out->parent = entry->parent;
    snprintf(s->out->name, sizeof s->out->name, "%.*s", (int)step->name_len,
        step->name_len != 0 && step->kind == ENVELOPE_CHUNK ? step->name : "");
    shorten_sql(entry, s->out->sql);
    return DUST_OK;
}

static struct name name_from_end(const void *ctx, uint64_t i)
{
    const struct search *s = ctx;

    return name_of_log(s->archive->generation.number, s->catalog->log.at[s->catalog->log.n - 1 - i]);
}

/* Searches one log object for the text, and checks that nothing is missing after it. `later` is where the object after
 * this one begins, or NULL for the last object. */
static int search_object(struct search *s, const struct fetched *object, const struct point *later, struct err *e)
{
    struct walk walk = {.archive = s->archive, .ctx = s, .on_step = note_match};
    const struct header *h = &object->header;
    int rv = object->error.code;

    if (rv != DUST_OK) {
        *e = object->error;
    } else if (later == NULL) {
        rv = check_end(s, h, e);
        if (rv != DUST_OK) {
            return rv;
        }
    } else if (h->to.at.index < later->at.index) {
        rv = missing_log_after(s->archive, h->to.at.index, later->at.index, e);
    }
    s->incomplete_texts = s->missing_texts = 0;
    if (rv == DUST_OK) {
        rv = walk_object(&walk, object, e);
    }

    /* Do not search past damage: an older match would restore to an earlier point than was meant. */
    if (rv == DUST_CORRUPT || rv == DUST_NOTFOUND) {
        err_add(e, ". The statement may be in it. Find the point with `dust history`, and give it with --index");
        return DUST_CORRUPT;
    }
    if (rv == DUST_OK) {
        s->out->chain_start = h->chain_start;
        s->out->gaps += h->kind == OBJECT_GAP;
        s->out->incomplete_texts += s->incomplete_texts;
        s->out->missing_texts += s->missing_texts;
    }
    return rv;
}

/* Says that no transaction contains the text, and how many could not be searched in full. */
static int no_match(const struct search *s, struct err *e)
{
    uint64_t missing = s->out->missing_texts, cut = s->out->incomplete_texts - missing;

    if (is_one_of_several_generations(s)) {
        err_set(e, DUST_NOTFOUND,
            "no transaction since the restore or recovery that began generation %u contains \"%.150s\"",
            s->archive->generation.number, s->request->text);
    } else {
        err_set(e, DUST_NOTFOUND, "no transaction in the archive contains \"%.150s\"", s->request->text);
    }
    if (missing != 0) {
        err_add(e, ", but %" PRIu64 " of them %s no SQL. " WHY_NO_SQL ". " WITHOUT_SQL, missing,
            missing == 1 ? "has" : "have");
        return DUST_NOTFOUND;
    }
    err_add(e, ". `dust history` lists their SQL, in which bound values appear only with --statements expanded");
    if (cut != 0) {
        err_add(e, ". The SQL of %" PRIu64 " of them was too long to be recorded in full. " WITHOUT_SQL, cut);
    }
    return DUST_NOTFOUND;
}

static int search_backwards(struct search *s, struct fetcher *fetcher, struct err *e)
{
    const struct fetched *object;
    struct point later;
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && !s->has_match && (object = fetcher_next(fetcher)) != NULL; i++) {
        s->request->progress("searching the log", i, s->catalog->log.n);
        rv = search_object(s, object, i != 0 ? &later : NULL, e);
        later = object->header.from;
    }
    return rv == DUST_OK && !s->has_match ? no_match(s, e) : rv;
}

/* Finds the point before the newest transaction whose SQL contains the text. */
static int find_statement(struct search *s, struct err *e)
{
    struct fetcher *fetcher;
    int rv = match_init(&s->match, s->request->text, e);

    if (rv == DUST_OK) {
        rv = fetcher_start(s->archive, s->catalog->log.n, name_from_end, s, LOG_WORKERS, &fetcher, e);
    }
    if (rv == DUST_OK) {
        rv = search_backwards(s, fetcher, e);
        fetcher_stop(fetcher);
    }
    match_free(&s->match);
    return rv;
}

/* Finds the point to restore by index, time or statement, or else takes the end of the log. */
int locate(
    struct archive *a, const struct catalog *c, const struct restore_request *r, struct located *out, struct err *e)
{
    struct search s = {.archive = a, .catalog = c, .request = r, .out = out};
    struct fetched object = {.body = {.data = NULL}};
    int rv;

    switch (r->wanted) {
    case WANTED_INDEX:
        rv = find_index(&s, &object, e);
        break;
    case WANTED_TIME:
        rv = find_time(&s, &object, e);
        break;
    case WANTED_BEFORE:
        rv = find_statement(&s, e);
        break;
    default:
        rv = find_end(&s, &object, e);
    }
    buffer_free(&object.body);
    if (rv == DUST_OK && out->point.head_index < c->oldest && too_early(&s, e) != DUST_OK) {
        return e->code == DUST_NOTFOUND ? DUST_REFUSED : e->code; /* the log is there, but its snapshot has expired */
    }
    return rv;
}
