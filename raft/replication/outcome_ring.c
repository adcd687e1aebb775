#include "raft/replication/outcome_ring.h"

#include <stdlib.h>

#include "raft/core/state.h"

#define OUTCOMES_MAX 1024u

/* Under the node's mutex. */
struct outcome_ring {
    struct outcome_record records[OUTCOMES_MAX];
    unsigned n_added; /* in total; the next record goes to n_added % OUTCOMES_MAX */
};

struct outcome_ring *outcome_ring_new(void)
{
    return calloc(1, sizeof(struct outcome_ring));
}

static struct outcome_record *find(struct outcome_ring *ring, const struct vid *id)
{
    for (unsigned i = 0; i < ring->n_added && i < OUTCOMES_MAX; i++) {
        if (vid_equal(&ring->records[i].id, id)) {
            return &ring->records[i];
        }
    }
    return NULL;
}

void outcome_ring_set(struct replica *r, const struct vid *id, uint64_t after, enum outcome what)
{
    struct outcome_ring *ring = r->outcomes;
    struct outcome_record *record;

    pthread_mutex_lock(&r->node->mutex);
    record = find(ring, id);
    if (record == NULL) {
        record = &ring->records[ring->n_added++ % OUTCOMES_MAX];
        *record = (struct outcome_record){.id = *id, .after = after};
    }
    record->what = what;
    pthread_mutex_unlock(&r->node->mutex);
}

bool outcome_ring_get(struct replica *r, const struct vid *id, struct outcome_record *out)
{
    const struct outcome_record *record;

    pthread_mutex_lock(&r->node->mutex);
    record = find(r->outcomes, id);
    if (record != NULL) {
        *out = *record;
    }
    pthread_mutex_unlock(&r->node->mutex);
    return record != NULL;
}
