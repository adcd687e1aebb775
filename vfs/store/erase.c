/* Overwriting the frames of old versions. A frame that is freed keeps its content until it is used again, and the page
 * store is a file.
 *
 *   nothing to erase ──store_order_erasure──▶ ordered ──app.db has the version, and no older one is read──▶ due
 *   due ──a fold ends──▶ nothing to erase
 *
 * Invariant: only free frames are overwritten. A reader that still looks at one finds the generation changed, just as when
 * the frame is used again.
 *
 * Failure case: the process ends first. The next host process begins a new store. */
#include "vfs/store/store_impl.h"

#define ZEROS_BYTES 512U /* every page size is a multiple */

static const uint8_t zeros[ZEROS_BYTES];

_Static_assert(LOCK_STATEMENT_SIZE <= ZEROS_BYTES, "one copy clears the statement");

void store_order_erasure(struct store *s)
{
    /* The last writer's statement may name a deleted value, and a shorter one leaves the end of it. Only a message uses it. */
    copy_racy(s->readers->statement.text, zeros, LOCK_STATEMENT_SIZE);

    pthread_mutex_lock(&s->mutex);
    s->erase_before = atomic_load(&s->head->agreed);
    pthread_mutex_unlock(&s->mutex);
}

/* Under the mutex. */
static bool is_due(struct store *s)
{
    return s->erase_before != 0 && s->base.seq >= s->erase_before && !held_between(held_scan(s), 1, s->erase_before);
}

bool store_erasure_is_due(struct store *s)
{
    bool result;

    if (s->erase_before == 0) {
        return false;
    }
    pthread_mutex_lock(&s->mutex);
    result = is_due(s);
    pthread_mutex_unlock(&s->mutex);
    return result;
}

/* Under the mutex. */
static void zero_free_frames(struct store *s, uint32_t chunk)
{
    for (uint32_t n = chunk * CHUNK_NODES + 1; n <= (chunk + 1) * CHUNK_NODES; n++) {
        if (atomic_load_explicit(&node_at(s, n)->pgno, memory_order_relaxed) != 0) {
            continue;
        }
        for (uint32_t at = 0; at < s->page_size; at += ZEROS_BYTES) {
            copy_racy(frame_at(s, n) + at, zeros, ZEROS_BYTES);
        }
    }
}

void store_erase_if_due(struct store *s)
{
    uint32_t count = 0;

    pthread_mutex_lock(&s->mutex);
    if (is_due(s)) {
        /* The last reader of an old version may have left since the fold has trimmed the store. */
        gen_open(s);
        store_trim(s, held_scan(s));
        gen_close(s);
        s->erase_before = 0;
        count = n_chunks(s);
    }
    pthread_mutex_unlock(&s->mutex);

    /* Writers get the mutex between the chunks. Only a fold removes chunks. */
    for (uint32_t chunk = 0; chunk < count; chunk++) {
        pthread_mutex_lock(&s->mutex);
        zero_free_frames(s, chunk);
        pthread_mutex_unlock(&s->mutex);
    }
}
