#include "tools/dust/archive/restore/awaited.h"

#include "tools/dust/archive/core/pieces.h"
#include "tools/dust/archive/core/walk.h"
#include "tools/dust/archive/restore/recorded.h"
#include "vfs/file/sqltext.h"

#define PAUSE_US 1000000U         /* a longer one ends a run of versions */
#define LONGEST_WAIT_US 60000000U /* how far back a version is looked for that a commit waited for */
#define WIDENING 4

/* The versions of the files that belong together, up to where the walk has come. */
struct run {
    const struct located *match;
    uint64_t index, first_us, last_us; /* the index is that of the first version, or 0 if there is none */
    struct point before;
    bool is_awaited;   /* the last version */
    bool is_overtaken; /* by a transaction of another database than the match's */

    uint64_t walk_start_us;
    bool has_boundary; /* nothing before the walk's start can belong to the run */
};

static bool has_text(const struct step *step, const char *text)
{
    return step->entry.sql_len == strlen(text) && memcmp(step->entry.sql, text, step->entry.sql_len) == 0;
}

/* Decides whether something that happens at this time belongs to the run. */
static bool continues_at(const struct run *r, uint64_t time_us)
{
    return r->index != 0 && (r->is_awaited || time_us <= r->last_us + PAUSE_US);
}

/* Adds a version of the files to the run, or begins a new run with it. */
static void add_version(struct run *r, const struct point *before, const struct step *step)
{
    if (r->is_overtaken || !continues_at(r, step->time_us)) {
        r->index = step->record.index;
        r->first_us = step->time_us;
        r->before = *before;
        r->is_overtaken = false;
    }
    r->last_us = step->time_us;
    r->is_awaited = has_text(step, AWAITED_FILES_MARK);
}

/* Follows one record before the match: a version of the files extends the run, and another transaction ends it. */
static int on_step(struct walk *w, const struct step *step, struct err *e)
{
    struct run *r = w->ctx;

    (void)e;
    w->is_done = step->record.index >= r->match->index;

    /* Raft's own entries and changes of locks do not interrupt a run. */
    if (w->is_done || step->kind == ENVELOPE_NONE || step->entry.locks_len != 0) {
        return DUST_OK;
    }
    if (!recorded_for_files(step)) {
        /* After a transaction of the match's own database the run is forgotten. After another database's it is kept,
         * for the warning that files have changed. */
        r->index = step->database != r->match->database ? r->index : 0;
        r->is_awaited = false; /* this may be the commit that waited */
        r->is_overtaken = r->has_boundary = true;
    } else if (has_text(step, FILES_MARK) || has_text(step, AWAITED_FILES_MARK)) {
        add_version(r, &w->point, step);
    }
    return DUST_OK;
}

static void on_damage(struct walk *w, const struct err *damage)
{
    struct run *r = w->ctx;

    (void)damage;
    r->index = 0;
    r->has_boundary = true;
}

static int on_object(struct walk *w, const struct fetched *object, struct err *e)
{
    struct run *r = w->ctx;

    if (r->walk_start_us == 0) {
        r->walk_start_us = object->header.from.newest_time_us;
    }
    if (object->header.kind != OBJECT_LOG) {
        on_damage(w, e);
    }
    return DUST_OK;
}

/* Finds the run of versions that ends just before the match. The log can only be read forwards, so it is read again
 * from further back until the run's beginning is certain. */
static int find_run(struct archive *a, const struct catalog *c, const struct located *l, struct run *r, struct err *e)
{
    size_t end = numbers_up_to(&c->log, l->index);

    for (size_t back = 2;; back *= WIDENING) {
        struct walk w = {.archive = a, .ctx = r, .on_object = on_object, .on_step = on_step, .on_damage = on_damage};
        int rv;

        *r = (struct run){.match = l};
        rv = walk_log(&w, &c->log, end > back ? end - back : 0, end, e);
        if (rv != DUST_OK || end <= back || r->has_boundary) {
            return rv;
        }

        /* A version that is older than the longest wait cannot belong to the run. */
        if (r->walk_start_us + LONGEST_WAIT_US < (r->index != 0 ? r->first_us : l->time_us)) {
            return DUST_OK;
        }
    }
}

/* Checks that a sound snapshot leads to an index. DUST_NOTFOUND: no snapshot leads to that index. */
static int check_restorable(
    struct archive *a, const struct catalog *c, uint64_t chain_start, uint64_t index, struct err *e)
{
    struct manifest m = {.copies = NULL};
    int rv = DUST_NOTFOUND;

    for (size_t i = c->snapshots.n; is_damage(rv) && i-- > 0;) {
        const struct snapshot_id *id = &c->snapshots.at[i].id;

        if (id->index < chain_start || id->index < c->oldest || id->index > index) {
            continue;
        }
        rv = snapshot_get(a, id, &m, e);
        if (rv == DUST_OK && manifest_first_point(&m.header) > index) {
            rv = DUST_NOTFOUND;
        }
    }
    manifest_free(&m);
    return is_damage(rv) ? DUST_NOTFOUND : rv;
}

/* Moves the point of --before back past the file changes that belong to the matching transaction. */
int awaited_leave_out(struct archive *a, const struct catalog *c, struct located *l, struct err *e)
{
    struct run r = {.match = l};
    int rv = l->point.at.is_shared ? find_run(a, c, l, &r, e) : DUST_OK;

    if (rv != DUST_OK || !continues_at(&r, l->time_us)) {
        return rv;
    }
    l->files_index = r.index;

    /* The point moves back only if that loses no other transaction, and the earlier point can be restored. */
    rv = r.is_overtaken ? DUST_NOTFOUND : check_restorable(a, c, l->chain_start, r.before.head_index, e);
    if (rv == DUST_NOTFOUND) {
        l->has_files_changed = true;
        return DUST_OK;
    }
    l->point = r.before;
    return rv;
}
