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

bool mirrors_exist(const struct store *s)
{
    return !mirrors_have(s, UINT64_MAX);
}

void mirrors_set_awaited(struct store *s)
{
    atomic_store(&s->head->awaits_mirrors, 1);
}

bool mirrors_are_awaited(const struct store *s)
{
    return atomic_load(&s->head->awaits_mirrors) != 0;
}

/* Every reader uses the head, so it is written only for a change. */
static void set_flag(_Atomic uint32_t *flag, bool value)
{
    if (atomic_load(flag) != value) {
        atomic_store(flag, value);
    }
}

void mirrors_set_noticed(struct store *s, bool is_noticed)
{
    set_flag(&s->head->mirrors_noticed, is_noticed);
}

bool mirrors_are_noticed(const struct store *s)
{
    return atomic_load(&s->head->mirrors_noticed) != 0;
}

void mirrors_set_elsewhere(struct store *s, bool is_elsewhere)
{
    set_flag(&s->head->mirrors_elsewhere, is_elsewhere);
}

bool mirrors_are_elsewhere(const struct store *s)
{
    return atomic_load(&s->head->mirrors_elsewhere) != 0;
}
