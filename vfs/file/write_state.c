#include "vfs/file/write_state.h"

#include <assert.h>

#include "vfs/file/file.h"

#ifndef NDEBUG
#define TO(state) (1U << (state))

static const unsigned transitions[] = {
    [WRITE_IDLE] = TO(WRITE_OPEN),
    [WRITE_DISPLACED] = TO(WRITE_IDLE),
    [WRITE_OPEN] = TO(WRITE_COMMITTING) | TO(WRITE_FAILED) | TO(WRITE_IDLE),
    [WRITE_FAILED] = TO(WRITE_OPEN) | TO(WRITE_FAILED) | TO(WRITE_IDLE), /* more writes can fail */
    [WRITE_COMMITTING] = TO(WRITE_COMMITTED) | TO(WRITE_FAILED),
    [WRITE_COMMITTED] = TO(WRITE_ACCEPTED) | TO(WRITE_DISPLACED),
    [WRITE_ACCEPTED] = TO(WRITE_IDLE) | TO(WRITE_DISPLACED),
};
#endif

void write_state_move(struct dfile *f, enum write_state to)
{
    assert((transitions[f->write_state] & TO(to)) != 0);
    assert(!f->snap_lost || f->torn);
    assert(to != WRITE_COMMITTED || !f->torn);
    if (!write_is_active(f->write_state) || !write_is_active(to)) {
        assert(f->txn.n == 0);
        assert(!f->torn);
    }
    f->write_state = to;
}

void write_state_accept(struct dfile *f)
{
    if (f->write_state == WRITE_COMMITTED) {
        write_state_move(f, WRITE_ACCEPTED);
    }
}

void write_state_forget(struct dfile *f)
{
    assert(f->forked);
    f->txn = (struct txn){.store = NULL};
    f->torn = false;
    f->snap_lost = false;
    if (write_is_active(f->write_state)) {
        f->write_state = WRITE_IDLE;
    }
}
