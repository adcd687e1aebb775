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

/* The mark is twice the snapshot's number, and one more for a writer. */
void mirror_set_pace(struct store *s, const struct snap *snap, enum mirror_pace pace)
{
    if (snap->seq == 0) {
        return;
    }
    if (atomic_load(&s->readers->had_mirror) == 0) {
        atomic_store(&s->readers->had_mirror, 1);
    }
    atomic_store(
        &s->slots[snap->slot].following, pace == MIRROR_HELD_BACK ? 0 : 2 * snap->seq + (pace == MIRROR_WRITING));
}

void mirrors_give_up_on_laggards(struct store *s)
{
    for (uint32_t slot = 0; slot < n_slots(s); slot++) {
        uint64_t seq = atomic_load(&s->slots[slot].following) / 2;

        if (seq != 0 && seq < atomic_load(&s->head->agreed)) {
            atomic_store(&s->slots[slot].given_up, seq);
        }
    }
}

static bool is_awaited(const struct store *s, uint32_t slot, uint64_t seq)
{
    return seq == slot_seq(s, slot) && seq != atomic_load(&s->slots[slot].given_up);
}

static uint64_t least_mark(const struct store *s, uint64_t least)
{
    for (uint32_t slot = 0; slot < n_slots(s); slot++) {
        uint64_t mark = atomic_load(&s->slots[slot].following);

        if (mark != 0 && mark < least && is_awaited(s, slot, mark / 2)) {
            least = mark;
        }
    }
    return least;
}

uint64_t mirrors_shown_index(struct store *s)
{
    uint64_t before_next = UINT64_MAX, before_second = UINT64_MAX, mark;

    if (atomic_load(&s->readers->had_mirror) == 0) {
        return UINT64_MAX;
    }
    mark = least_mark(s, least_mark(s, UINT64_MAX)); /* one pass can miss a mirror that moves to another slot */
    if (mark / 2 >= atomic_load(&s->head->agreed)) {
        return UINT64_MAX;
    }
    pthread_mutex_lock(&s->mutex);
    for (const struct version *v = s->agreed; v != NULL && v->seq > mark / 2; v = v->prev) {
        before_second = before_next;
        before_next = v->index - 1;
    }
    if (s->base.seq > mark / 2) { /* a checkpoint has merged the versions, and their indexes are not known */
        before_second = before_next;
        before_next = 0;
    }
    pthread_mutex_unlock(&s->mutex);
    return mark % 2 == 0 ? before_next : before_second;
}

void mirrors_set_awaited(struct store *s)
{
    atomic_store(&s->head->awaits_mirrors, 1);
}

bool mirrors_are_awaited(const struct store *s)
{
    return atomic_load(&s->head->awaits_mirrors) != 0;
}
