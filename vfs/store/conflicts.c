#include "vfs/store/conflicts.h"

#include "vfs/store/store_impl.h"

#define LOCKED_LEAST 32u
#define LOCKED_MOST 8192u
#define GROWTH 8u
#define CALM_ENOUGH 200u /* writes between two refusals, at which taking the lock first costs more than it saves */
#define WRITES_PER_REFUSAL 125u
#define CREDIT_MOST (8 * WRITES_PER_REFUSAL)

_Static_assert(sizeof(struct conflict) == 12, "processes of the previous release share the table");

static struct conflict *place_of(const struct store *s, uint32_t query)
{
    return &s->readers->conflicts[query % CONFLICT_PLACES];
}

bool conflicts_expected(const struct store *s, uint32_t query)
{
    const struct conflict *c = place_of(s, query);

    return c->query == query && c->locked != 0;
}

/* Records that a query's transaction was refused, and decides how many of its next ones take the write lock first. */
static void note_refusal(struct conflict *c, uint32_t query)
{
    bool is_known = c->query == query;
    uint16_t credit = c->credit;
    unsigned period = is_known && c->calm < CALM_ENOUGH ? c->period * GROWTH : LOCKED_LEAST;

    if (is_known && c->locked != 0) {
        return; /* this transaction began before the last refusal was known */
    }

    /* A rare refusal is charged to the writes that have succeeded, and causes no locking. */
    if (is_known && c->calm != 0 && credit >= WRITES_PER_REFUSAL) {
        c->credit = credit - WRITES_PER_REFUSAL;
        c->period = c->calm < CALM_ENOUGH ? c->period : 0;
        c->calm = 0;
        return;
    }

    /* Otherwise the query locks first for a while, and for longer if the last refusal was recent. */
    c->query = query;
    c->credit = is_known ? credit : 0;
    c->period = c->locked = (uint16_t)(period < LOCKED_LEAST  ? LOCKED_LEAST
                                       : period > LOCKED_MOST ? LOCKED_MOST
                                                              : period);
    c->calm = 0;
}

void conflicts_note(struct store *s, uint32_t query, enum conflict_outcome outcome)
{
    struct conflict *c = place_of(s, query);
    uint16_t locked = c->locked;

    if (c->query == query && outcome == CONFLICT_WROTE && c->credit < CREDIT_MOST) {
        c->credit++;
    }
    if (outcome == CONFLICT_REFUSED) {
        note_refusal(c, query);
    } else if (c->query == query && locked != 0) {
        c->locked = outcome == CONFLICT_WROTE ? locked - 1 : locked / 2;
    } else if (c->query == query && outcome == CONFLICT_WROTE && c->calm < CALM_ENOUGH) {
        c->calm++;
    }
}
