#include "vfs/file/reservation.h"

#include "vfs/file/file.h"
#include "vfs/store/lock_info.h"

static bool has_waited_out_election(const struct dfile *f)
{
    return store_caught_up(f->store) && lock_info_cut_off_for_ms(f->store) >= TURN_GATE_GRACE_MS;
}

enum reservation reservation_ask(struct dfile *f, uint32_t ms)
{
    int rv;

    file_bind(f);
    if (store_state(f->store) == STORE_LEFT) {
        return RESERVATION_REFUSED;
    }
    rv = waiting_poll(f, ms);
    f->by_hook = false;
    f->is_reserved = rv == DUST_OK;
    if (rv == DUST_OK) {
        return RESERVATION_HELD;
    }
    if (rv != DUST_BUSY) {
        return RESERVATION_REFUSED;
    }
    if (has_waited_out_election(f)) {
        reservation_cancel(f);
        return RESERVATION_CUT_OFF;
    }
    return RESERVATION_WAITING;
}

void reservation_cancel(struct dfile *f)
{
    file_return_turn(f);
}
