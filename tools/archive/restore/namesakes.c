#include "tools/archive/restore/namesakes.h"

#include "tools/archive/core/walk.h"

struct search {
    const char *name;
    struct ledger all, *found;
};

static int consider(struct search *s, const struct account *a, struct err *e)
{
    if (a == NULL || (strcmp(a->name, s->name) != 0 && strcmp(a->old_name, s->name) != 0) ||
        ledger_find(s->found, a->id) != NULL) {
        return DUST_OK;
    }
    return ledger_open_account(s->found, a->id) != NULL ? DUST_OK : out_of_memory(e);
}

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
    if (rv != DUST_OK || effect != EFFECT_RENAME) {
        return rv == DUST_OK ? consider(s, a, e) : rv;
    }
    for (size_t i = 0; rv == DUST_OK && i < s->all.n; i++) {
        rv = consider(s, &s->all.at[i], e);
    }
    return rv;
}

/* A rename may be among the records that are missing. */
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

int namesakes_find(
    struct archive *a, const struct numbers *log, size_t first, const char *name, struct ledger *out, struct err *e)
{
    struct search s = {.name = name, .all = {.cluster = a->generation.cluster}, .found = out};
    struct walk w = {.archive = a, .ctx = &s, .on_object = on_object, .on_step = on_step, .on_damage = on_damage};
    int rv = walk_log(&w, log, first, log->n, e);

    ledger_free(&s.all);
    return rv;
}
