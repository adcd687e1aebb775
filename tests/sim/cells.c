/* See cells.h. */
#include "tests/sim/cells.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/sim/machine.h"
#include "tests/sim/sched.h"
#include "tests/sim/world.h"

struct values {
    int64_t slot[SLOTS]; /* the page count is 0 until a transaction has shown it */
};

static struct {
    struct values *states; /* numbered as in history.h */
    uint64_t n, room;
} model;

static void push(const struct values *v)
{
    if (model.n == model.room) {
        model.room = model.room == 0 ? 1024 : 2 * model.room;
        model.states = must(realloc(model.states, model.room * sizeof *model.states));
    }
    model.states[model.n++] = *v;
}

void cells_begin(void)
{
    struct values v = {{0}};

    for (int i = 0; i < CELLS; i++) {
        v.slot[i] = CELL_BEGIN;
    }
    push(&v);
}

static bool read_fits(const struct step *s, int64_t value)
{
    if (s->action == ACTION_READ_ODD) {
        return s->value == value % 2;
    }
    return s->value == value || (s->slot == SLOT_PAGE_COUNT && value == 0);
}

/* Runs the script on `v`. Returns the first read that does not fit, or NULL. */
static const struct step *replay(const struct script *script, bool all, struct values *v)
{
    for (const struct step *s = script->steps; s < script->steps + script->n; s++) {
        switch (s->action) {
        case ACTION_READ:
        case ACTION_READ_ODD:
            if ((all || !s->provisional) && !read_fits(s, v->slot[s->slot])) {
                return s;
            }
            break;
        case ACTION_ADD:
            v->slot[s->slot] += s->value;
            break;
        case ACTION_SET:
            v->slot[s->slot] = s->value;
            break;
        case ACTION_COPY:
            v->slot[SLOT_COPY] = v->slot[s->slot];
            break;
        }
    }
    return NULL;
}

/* Describes the first read that does not fit the newest state. */
static const char *mismatch(const struct script *script, bool all)
{
    static char text[160];
    struct values v = model.states[model.n - 1];
    const struct step *s = replay(script, all, &v);

    if (s == NULL) {
        return "";
    }
    snprintf(text, sizeof text, "step %d found %s%lld in slot %d, where state %llu gives %lld",
        (int)(s - script->steps) + 1, s->action == ACTION_READ_ODD ? "the lowest bit " : "", (long long)s->value,
        s->slot, (unsigned long long)model.n - 1, (long long)v.slot[s->slot]);
    return text;
}

void cells_commit(const struct script *script, uint64_t tx, uint32_t n_pages)
{
    struct values v = model.states[model.n - 1];

    if (script != NULL && replay(script, true, &v) != NULL) {
        violation(
            "tx %llu commits on a state that it did not read: %s", (unsigned long long)tx, mismatch(script, true));
    }
    v.slot[SLOT_PAGE_COUNT] = n_pages;
    push(&v);
}

void cells_record(struct script *script, struct step step)
{
    if (script->n == SCRIPT_STEPS) {
        stuck("a script has more than %d steps", SCRIPT_STEPS);
    }
    script->steps[script->n++] = step;
    trace('c', (uint64_t)step.slot, (uint64_t)step.value);
}

int cells_changed(const struct script *script, uint32_t n_pages)
{
    int slot = model.states[model.n - 1].slot[SLOT_PAGE_COUNT] != n_pages ? SLOT_PAGE_COUNT : -1;

    for (unsigned i = 0; script != NULL && i < script->n; i++) {
        const struct step *s = &script->steps[i];

        if ((s->action == ACTION_ADD || s->action == ACTION_SET) && s->slot > slot) {
            slot = s->slot;
        }
    }
    return slot;
}

bool cells_committed(const struct script *script, bool all)
{
    for (uint64_t n = model.n; n > script->least; n--) {
        struct values v = model.states[n - 1];

        if (replay(script, all, &v) == NULL) {
            return true;
        }
    }
    return false;
}

void cells_check(const struct script *script, bool all, const char *how)
{
    if (!cells_committed(script, all)) {
        violation("m%u, %s: no committed state from %llu on explains the reads: %s", task_machine()->number, how,
            (unsigned long long)script->least, mismatch(script, all));
    }
}
