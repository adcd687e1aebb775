#include "vfs/store/mirror.h"

#include "vfs/store/store_impl.h"
#include "vfs/util/bytes.h"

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

void mirror_set_following(struct store *s, const struct snap *snap, bool is_following)
{
    if (snap->seq == 0) {
        return;
    }
    if (atomic_load(&s->readers->had_mirror) == 0) {
        atomic_store(&s->readers->had_mirror, 1);
    }
    atomic_store(&s->slots[snap->slot].following, is_following ? snap->seq : 0);
}

/* An id is a hash, so half of it tells the few versions apart that a mirror can lack. */
static uint64_t short_id(const struct vid *id)
{
    return get64(id->b);
}

void mirror_note_own_commit(struct store *s, uint32_t slot, const struct vid *id)
{
    atomic_store(&s->slots[slot].own_commit, short_id(id));
}

void mirrors_give_up_on_laggards(struct store *s)
{
    for (uint32_t slot = 0; slot < n_slots(s); slot++) {
        uint64_t seq = atomic_load(&s->slots[slot].following);

        if (seq != 0 && seq < atomic_load(&s->head->agreed)) {
            atomic_store(&s->slots[slot].given_up, seq);
        }
    }
}

bool mirrors_are_held_back(const struct store *s)
{
    for (uint32_t slot = 0; slot < n_slots(s); slot++) {
        uint64_t seq = atomic_load(&s->slots[slot].following);

        if (seq != 0 && seq == slot_seq(s, slot) && seq == atomic_load(&s->slots[slot].given_up)) {
            return true;
        }
    }
    return false;
}

bool mirrors_are_following(const struct store *s)
{
    if (atomic_load(&s->readers->had_mirror) == 0) {
        return false;
    }
    /* A mirror that moves marks its new slot before it clears the old one, so two passes cannot both miss it. */
    for (uint32_t i = 0; i < 2 * n_slots(s); i++) {
        uint32_t slot = i % n_slots(s);
        uint64_t seq = atomic_load(&s->slots[slot].following);

        if (seq != 0 && seq == slot_seq(s, slot)) {
            return true;
        }
    }
    return false;
}

bool mirrors_lag_unawaited(const struct store *s)
{
    uint64_t agreed = atomic_load(&s->head->agreed);

    for (uint32_t slot = 0; slot < n_slots(s); slot++) {
        uint64_t shown = atomic_load(&s->slots[slot].shown);
        bool lags = shown != 0 && shown < agreed && shown == slot_seq(s, slot);

        if (lags && shown != atomic_load(&s->slots[slot].following)) {
            return true;
        }
    }
    return false;
}

static bool is_awaited(const struct store *s, uint32_t slot, uint64_t seq)
{
    return seq == slot_seq(s, slot) && seq != atomic_load(&s->slots[slot].given_up);
}

/* The index before the first commit that a mirror lacks. The caller holds the mutex. */
static uint64_t index_shown_by(const struct store *s, uint64_t seq, uint64_t own_commit)
{
    uint64_t index = UINT64_MAX;

    /* Go back from the head to the mirror's version. Its own commit counts as shown, and so does all before it. */
    for (const struct version *v = s->agreed; v != NULL && v->seq > seq; v = v->prev) {
        if (short_id(&v->id) == own_commit) {
            return index;
        }
        index = v->index - 1;
    }
    if (s->base.seq > seq && short_id(&s->base.id) != own_commit) {
        return 0; /* a checkpoint has merged the versions, and their indexes are not known */
    }
    return index;
}

/* Makes one pass over the mirrors that commits wait for, and lowers `least` to the index that the slowest one shows. */
static uint64_t least_shown_index(struct store *s, uint64_t least)
{
    for (uint32_t slot = 0; slot < n_slots(s); slot++) {
        uint64_t seq = atomic_load(&s->slots[slot].following), index;

        if (seq == 0 || seq >= atomic_load(&s->head->agreed) || !is_awaited(s, slot, seq)) {
            continue;
        }
        pthread_mutex_lock(&s->mutex);
        index = index_shown_by(s, seq, atomic_load(&s->slots[slot].own_commit));
        pthread_mutex_unlock(&s->mutex);
        if (index < least) {
            least = index;
        }
    }
    return least;
}

uint64_t mirrors_shown_index(struct store *s)
{
    if (atomic_load(&s->readers->had_mirror) == 0) {
        return UINT64_MAX;
    }
    /* One pass can miss a mirror that moves to another slot. */
    return least_shown_index(s, least_shown_index(s, UINT64_MAX));
}

void mirrors_set_awaited(struct store *s)
{
    atomic_store(&s->head->awaits_mirrors, 1);
}

bool mirrors_are_awaited(const struct store *s)
{
    return atomic_load(&s->head->awaits_mirrors) != 0;
}
