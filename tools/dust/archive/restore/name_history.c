#include "tools/dust/archive/restore/name_history.h"

#include "tools/dust/archive/core/pieces.h"
#include "tools/dust/archive/core/walk.h"

struct search {
    const struct selection *names;
    bool *is_known;
    struct ledger all, *found;
};

/* Returns whether it is one of the names. */
static bool note_name(struct search *s, const char *name)
{
    for (unsigned i = 0; i < s->names->n; i++) {
        if (strcmp(name, s->names->items[i]) == 0) {
            s->is_known[i] = true;
            return true;
        }
    }
    return false;
}

static bool knows_all(const struct search *s)
{
    for (unsigned i = 0; i < s->names->n; i++) {
        if (!s->is_known[i]) {
            return false;
        }
    }
    return true;
}

/* Counts the names below a renamed directory as known, because the log need not name the databases in it. */
static void note_directory(struct search *s, const char *directory)
{
    size_t n = strlen(directory);

    for (unsigned i = 0; i < s->names->n; i++) {
        if (strncmp(s->names->items[i], directory, n) == 0 && s->names->items[i][n] == '/') {
            s->is_known[i] = true;
        }
    }
}

/* Adds a database to the result if its name, or the one before its last rename, is among the names. */
static int consider(struct search *s, const struct account *a, struct err *e)
{
    bool has_name = a != NULL && note_name(s, a->name), had_name = a != NULL && note_name(s, a->old_name);

    if (!(has_name || had_name) || ledger_find(s->found, a->id) != NULL) {
        return DUST_OK;
    }
    return ledger_open_account(s->found, a->id) != NULL ? DUST_OK : out_of_memory(e);
}

/* Follows one record, and considers each database that it may have named or renamed. */
static int on_step(struct walk *w, const struct step *step, struct err *e)
{
    struct search *s = w->ctx;
    struct account *a;
    enum effect effect;
    int rv;

    if (!step->is_shared) {
        return DUST_OK;
    }
    rv = ledger_follow(&s->all, step, &effect, &a, e);
    if (ledger_find(&s->all, 0) != NULL) {
        note_name(s, ledger_find(&s->all, 0)->name); /* it is named by the records of other databases */
    }
    if (rv != DUST_OK || effect != EFFECT_RENAME) {
        return rv == DUST_OK ? consider(s, a, e) : rv;
    }

    /* One rename can move many databases, so all of them are considered. */
    note_directory(s, step->renaming.to);
    for (size_t i = 0; rv == DUST_OK && i < s->all.n; i++) {
        rv = consider(s, &s->all.at[i], e);
    }
    return rv;
}

/* Forgets the names at a start or a gap, because a rename may be among the records that are missing. */
static int on_object(struct walk *w, const struct fetched *object, struct err *e)
{
    struct search *s = w->ctx;

    (void)e;
    if (object->header.kind != OBJECT_LOG) {
        ledger_free(&s->all);
    }
    return DUST_OK;
}

static void on_damage(struct walk *w, const struct err *damage)
{
    struct search *s = w->ctx;

    (void)damage;
    ledger_free(&s->all);
}

static int search_log(
    struct search *s, struct archive *a, const struct numbers *log, size_t first, size_t end, struct err *e)
{
    struct walk w = {.archive = a, .ctx = s, .on_object = on_object, .on_step = on_step, .on_damage = on_damage};
    int rv = walk_log(&w, log, first, end, e);

    ledger_free(&s->all);
    return rv;
}

static int search_snapshots(struct search *s, struct archive *a, const struct snapshot_list *all, struct err *e)
{
    for (size_t i = all->n; i-- > 0 && !knows_all(s);) {
        struct manifest m = {.copies = NULL};
        int rv = snapshot_get(a, &all->at[i].id, &m, e);

        for (size_t k = 0; rv == DUST_OK && k < m.n; k++) {
            note_name(s, m.copies[k].name);
        }
        manifest_free(&m);
        if (rv != DUST_OK && !is_damage(rv)) {
            return rv;
        }
    }
    return DUST_OK;
}

int name_history_find(struct archive *a, const struct catalog *c, size_t first, const struct selection *names,
    bool *is_known, struct ledger *out, struct err *e)
{
    struct search s = {.names = names, .is_known = is_known, .all = {.cluster = a->generation.cluster}, .found = out};
    int rv = search_log(&s, a, &c->log, first, c->log.n, e);

    /* A name that the range lacks may still be in a snapshot, or in the log before the range. */
    if (rv == DUST_OK) {
        rv = search_snapshots(&s, a, &c->snapshots, e);
    }
    if (rv == DUST_OK && first != 0 && !knows_all(&s)) {
        rv = search_log(&s, a, &c->log, 0, first, e);
    }
    return rv;
}
