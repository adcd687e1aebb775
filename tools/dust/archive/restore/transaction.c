/* A transaction has its SQL in its first chunk, and is known to commit only at its last. So the log is read forwards,
 * from some objects before the point. If that was not early enough, it is read again from further back.
 *
 * Damaged objects are passed over: the restores that follow report any damage that matters to them. */
#include "tools/dust/archive/restore/transaction.h"

#include <inttypes.h>
#include <stdlib.h>

#include "tools/dust/archive/core/ledger.h"
#include "tools/dust/archive/core/walk.h"
#include "tools/dust/archive/restore/recorded.h"
#include "tools/dust/archive/util/match.h"
#include "vfs/paths/sync_names.h"

#define OBJECTS_BEFORE_POINT 4
#define OBJECTS_BEFORE_MATCH 500 /* in which earlier matches are counted */
#define WIDENING 8

/* What a first chunk says. */
struct beginning {
    struct archived_transaction transaction;
    bool is_undo, matches;
    bool is_empty; /* it changes no page, or only a named lock */
};

struct lookup {
    const struct restore_request *request;
    struct found_transaction *out; /* one of these two is NULL */
    struct span *span;
    struct match match;
    uint64_t limit; /* the transaction is not after this index */
    bool is_exact;

    struct ledger ledger;       /* an account's data is the beginning of its last transaction */
    struct beginning alone;     /* the same for a log that is not shared */
    bool is_after_damage;       /* the next object is */
    uint64_t missed;            /* the index of the last chunk of a transaction whose first one was not seen */
    char event[STEP_TEXT_SIZE]; /* the create, drop or rename of a database at `limit` */
    bool is_rename;             /* that event */
};

static void clear_ledger(struct lookup *l)
{
    for (size_t i = 0; i < l->ledger.n; i++) {
        free(l->ledger.at[i].data);
    }
    ledger_free(&l->ledger);
    l->alone.transaction.id = (struct vid){{0}};
}

/* Records what a transaction's first chunk says, for use when its last one arrives. */
static void begin(struct lookup *l, const struct step *step, struct beginning *out)
{
    const struct entry *chunk = &step->entry;
    const char *text = l->request->text;
    struct archived_transaction *t = &out->transaction;

    *t = (struct archived_transaction){.time_us = step->time_us,
        .member = chunk->origin,
        .database = step->database,
        .id = chunk->id,
        .requests = recorded_requests(chunk),
        .is_shared = step->is_shared};
    shorten_sql(chunk, t->sql);
    out->is_undo = strncmp(t->sql, UNDO_MARK, strlen(UNDO_MARK)) == 0;
    out->is_empty = chunk->last && (chunk->n_records == 0 || chunk->locks_len != 0);

    /* The text that has chosen a transaction for an undo must not choose that undo the next time. */
    out->matches = l->span == NULL && l->request->wanted == WANTED_BEFORE &&
                   (!out->is_undo || strcasestr(text, "dust undo") != NULL) &&
                   match_contains(&l->match, chunk->sql, chunk->sql_len);
}

/* Decides whether a committed transaction may be the one that is looked for. The last candidate wins. */
static bool is_candidate(const struct lookup *l, const struct beginning *b)
{
    const struct restore_request *r = l->request;
    const struct archived_transaction *t = &b->transaction;

    /* An exact index needs no filter. check_result compares the last transaction with it. */
    if (l->is_exact) {
        return t->index <= l->limit;
    }

    /* A store of files counts only if the request names it. */
    if (r->databases == NULL && is_file_store(t->name)) {
        return false;
    }
    if (r->database_id != NULL ? t->database != *r->database_id
                               : r->databases != NULL && !selection_has(r->databases, t->name)) {
        return false;
    }
    return t->index <= l->limit && !b->is_empty && (r->wanted != WANTED_BEFORE || b->matches);
}

static void note_candidate(struct found_transaction *out, const struct beginning *b)
{
    out->earlier_match = b->matches ? out->transaction.index : 0;
    out->earlier_matches += out->earlier_match != 0;
    out->transaction = b->transaction;
}

static int add_undo(struct span *s, const struct archived_transaction *t, struct err *e)
{
    struct archived_undo *longer = realloc(s->undos, (s->n_undos + 1) * sizeof *longer);

    if (longer == NULL) {
        return out_of_memory(e);
    }
    s->undos = longer;
    longer += s->n_undos++;
    longer->index = t->index;
    snprintf(longer->mark, sizeof longer->mark, "%.*s", (int)sizeof longer->mark - 1, t->sql);
    return DUST_OK;
}

/* Counts a committed transaction if it lies in the span, and notes the undos from there on. */
static int add_to_span(struct lookup *l, const struct beginning *b, struct err *e)
{
    const struct archived_transaction *t = &b->transaction;
    const uint64_t *only = l->request->database_id;
    struct span *s = l->span;

    if (t->index <= s->after || b->is_empty || is_file_store(t->name) || (only != NULL && t->database != *only)) {
        return DUST_OK;
    }
    if (t->index <= s->up_to) {
        if (s->n++ == 0) {
            s->first = *t;
        }
        s->batches += t->requests != 0;
        *(t->database == s->first.database ? &s->last : &s->stranger) = *t;
    }

    /* Undos after the span's end are noted too, since they may have undone its transactions. */
    return b->is_undo && s->n != 0 && t->database == s->first.database ? add_undo(s, t, e) : DUST_OK;
}

/* Takes a chunk that is not rejected, and at the last one passes its transaction to the span or the search. */
static int follow_chunk(struct lookup *l, const struct step *step, struct beginning *b, const char *name, struct err *e)
{
    if (step->entry.part == 0) {
        begin(l, step, b);
    }

    /* The ids differ if the transaction began before the part of the log that was read. */
    if (!step->entry.last || !vid_equal(&b->transaction.id, &step->entry.id)) {
        return DUST_OK;
    }
    b->transaction.index = step->record.index;
    snprintf(b->transaction.name, sizeof b->transaction.name, "%s", name);
    if (l->span != NULL) {
        return add_to_span(l, b, e);
    }
    if (is_candidate(l, b)) {
        note_candidate(l->out, b);
    }
    return DUST_OK;
}

/* Takes a record of a shared log, and follows the chunks of each database separately. */
static int follow_shared(struct lookup *l, const struct step *step, struct err *e)
{
    struct account *a;
    enum effect effect;
    int rv = ledger_follow(&l->ledger, step, &effect, &a, e);

    if (rv != DUST_OK || effect == EFFECT_NONE) {
        return rv;
    }
    if (step->kind != ENVELOPE_CHUNK) {
        /* Remember what is at the wanted index, so that the error can say why it is no transaction. */
        if (step->record.index == l->limit) {
            snprintf(l->event, sizeof l->event, "%s", step->text);
            l->is_rename = effect == EFFECT_RENAME;
        }
        return DUST_OK;
    }
    if (a->data == NULL && (a->data = calloc(1, sizeof(struct beginning))) == NULL) {
        return out_of_memory(e);
    }
    return follow_chunk(l, step, a->data, a->name, e);
}

static int on_step(struct walk *w, const struct step *step, struct err *e)
{
    struct lookup *l = w->ctx;
    uint64_t index = step->record.index;

    w->is_done = index > l->limit;

    /* Note a large transaction whose first chunk was not seen, so that the caller reads again from further back. */
    if (step->kind == ENVELOPE_CHUNK && step->entry.last && step->entry.part != 0 && index <= l->limit) {
        const struct account *a = ledger_find(&l->ledger, step->database);
        const struct beginning *b = !step->is_shared ? &l->alone : a != NULL ? a->data : NULL;

        l->missed = b == NULL || !vid_equal(&b->transaction.id, &step->entry.id) ? index : l->missed;
    }
    return step->is_shared ? follow_shared(l, step, e) : follow_chunk(l, step, &l->alone, "", e);
}

/* Notes a gap or damage that ends within the span, and forgets the databases at a start or a gap. */
static int on_object(struct walk *w, const struct fetched *object, struct err *e)
{
    const struct header *h = &object->header;
    struct lookup *l = w->ctx;
    uint64_t resumes = h->kind == OBJECT_GAP ? h->to.at.index : h->from.at.index;

    (void)e;
    if (l->span != NULL && (h->kind == OBJECT_GAP || l->is_after_damage) && resumes > l->span->after &&
        resumes <= l->span->up_to) {
        l->span->gap_end = resumes;
    }
    l->is_after_damage = false;
    if (h->kind != OBJECT_LOG) {
        clear_ledger(l);
    }
    return DUST_OK;
}

static void on_damage(struct walk *w, const struct err *damage)
{
    struct lookup *l = w->ctx;

    (void)damage;
    l->is_after_damage = true;
    clear_ledger(l);
}

static int read_from(struct lookup *l, struct archive *a, const struct catalog *c, size_t first, struct err *e)
{
    struct walk w = {.archive = a, .ctx = l, .on_object = on_object, .on_step = on_step, .on_damage = on_damage};
    int rv;

    l->missed = 0;
    l->is_after_damage = false;
    rv = walk_log(&w, &c->log, first, c->log.n, e);
    if (l->span != NULL) {
        l->span->end = w.point.head_index;
    }
    clear_ledger(l);
    return rv;
}

/* Checks that the search has found the transaction that was asked for, and otherwise says why not. */
static int check_result(const struct lookup *l, const struct located *point, struct err *e)
{
    const struct restore_request *r = l->request;
    uint64_t index = l->out->transaction.index;

    if (r->databases != NULL && r->database_id == NULL && !point->point.at.is_shared) {
        return err_set(
            e, DUST_REFUSED, "at that point the archive has only one database, and not its name. Leave out --database");
    }
    if (l->is_exact && l->event[0] != '\0') {
        return err_set(e, DUST_REFUSED, "index %" PRIu64 " is not a transaction, but %s. %s", r->value, l->event,
            l->is_rename ? "`dust rename` gives a name back" : "`dust restore` with --database brings back a database");
    }
    if (l->is_exact && index != r->value) {
        return err_set(e, DUST_REFUSED,
            "the archive has no transaction with the index %" PRIu64 ". `dust history` lists the transactions",
            r->value);
    }
    if (index != 0) {
        return DUST_OK;
    }
    if (r->wanted == WANTED_BEFORE) {
        return err_set(e, DUST_REFUSED, "no transaction that has changed data contains \"%.150s\". %s", r->text,
            point->missing_texts != 0 ? WHY_NO_SQL ". " WITHOUT_SQL : "`dust history` lists their SQL");
    }
    return err_set(e, DUST_REFUSED,
        "the archive has no transaction%s%.200s up to that point. `dust history` lists them",
        r->databases != NULL ? " of " : "", r->databases != NULL ? r->databases->items[0] : "");
}

/* Reads the log around a located point to find the transaction that the request means. */
int transaction_find(struct archive *a, const struct catalog *c, const struct restore_request *r,
    const struct located *point, bool is_exact, struct found_transaction *out, struct err *e)
{
    bool by_text = r->wanted == WANTED_BEFORE;
    struct lookup l = {.request = r, .out = out, .ledger = {.cluster = a->generation.cluster}};
    size_t first = numbers_up_to(&c->log, point->point.head_index);
    int rv = match_init(&l.match, by_text ? r->text : "", e);

    l.limit = by_text ? UINT64_MAX : point->point.head_index;
    l.is_exact = is_exact && r->wanted == WANTED_INDEX;
    for (size_t back = by_text ? OBJECTS_BEFORE_MATCH : OBJECTS_BEFORE_POINT; rv == DUST_OK; back *= WIDENING) {
        first = first > back ? first - back : 0;
        *out = (struct found_transaction){.cluster = a->generation.cluster, .generation = a->generation.number};
        rv = read_from(&l, a, c, first, e);

        /* The result stands unless a later transaction was missed because it began too early. */
        if (first == 0 || out->transaction.index > l.missed) {
            break;
        }
    }
    match_free(&l.match);
    return rv == DUST_OK ? check_result(&l, point, e) : rv;
}

int transaction_survey(
    struct archive *a, const struct catalog *c, const struct restore_request *r, struct span *out, struct err *e)
{
    struct lookup l = {.request = r, .span = out, .limit = UINT64_MAX, .ledger = {.cluster = a->generation.cluster}};
    size_t first = numbers_up_to(&c->log, out->after);

    for (size_t back = OBJECTS_BEFORE_POINT;; back *= WIDENING) {
        int rv;

        first = first > back ? first - back : 0;
        *out = (struct span){.after = out->after, .up_to = out->up_to, .undos = out->undos};
        rv = read_from(&l, a, c, first, e);
        if (rv != DUST_OK || first == 0 || l.missed <= out->after) {
            return rv;
        }
    }
}
