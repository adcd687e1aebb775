#include "vfs/store/mirror.h"

#include "vfs/store/store_impl.h"

void mirror_mark(struct store *s, const struct snap *snap, bool is_shown)
{
    if (snap->seq != 0) {
        atomic_store(&s->slots[snap->slot].shown, is_shown ? snap->seq : 0);
    }
}

bool mirrors_have(const struct store *s, uint64_t seq)
{
    for (uint32_t slot = 0; slot < n_slots(s); slot++) {
        uint64_t shown = atomic_load(&s->slots[slot].shown);

        if (shown != 0 && shown < seq && shown == slot_seq(s, slot)) {
            return false;
        }
    }
    return true;
}

void mirrors_set_awaited(struct store *s)
{
    atomic_store(&s->head->awaits_mirrors, 1);
}
