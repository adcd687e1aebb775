/* Nodes and frames of the page store: taking them, giving them back, and their places in the chains.
 *
 *   free ──node_new──▶ private (a transaction's) ──node_push──▶ in a chain ──node_unlink, node_free──▶ free
 *
 * The frames of an attached process's transactions are its own memory (locals.h). */
#include "vfs/store/store_impl.h"

static int chunk_new(struct store *s, struct err *e)
{
    uint32_t first = n_chunks(s) * CHUNK_NODES + 1;
    int rv = region_grow(&s->region, s->chunks_at + (size_t)(n_chunks(s) + 1) * s->chunk_size, e);

    if (rv != DUST_OK) {
        return rv;
    }
    set_n_chunks(s, n_chunks(s) + 1);
    for (uint32_t i = CHUNK_NODES; i-- > 0;) {
        node_at(s, first + i)->sibling = s->free_list;
        s->free_list = first + i;
    }
    s->n_free += CHUNK_NODES;
    return DUST_OK;
}

int node_new(struct store *s, uint32_t pgno, uint32_t *node, struct err *e)
{
    struct store_node *d;

    if (s->free_list == 0) {
        int rv = chunk_new(s, e);

        if (rv != DUST_OK) {
            return rv;
        }
    }
    *node = s->free_list;
    d = node_at(s, *node);
    s->free_list = d->sibling;
    s->n_free--;
    atomic_store_explicit(&d->pgno, pgno, memory_order_relaxed);
    d->sibling = 0;
    d->folded = 0;
    return DUST_OK;
}

#ifndef NDEBUG
static bool is_in_chain(const struct store *s, uint32_t n)
{
    uint32_t at = *bucket_of(s, node_at(s, n)->pgno);

    while (at != 0 && at != n) {
        at = node_at(s, at)->next;
    }
    return at == n;
}
#endif

void node_free(struct store *s, uint32_t n)
{
    struct store_node *d = node_at(s, n);

    assert(d->pgno != 0 && !is_in_chain(s, n));
    atomic_store_explicit(&d->pgno, 0, memory_order_relaxed);
    d->sibling = s->free_list;
    s->free_list = n;
    s->n_free++;
}

void node_push(struct store *s, uint32_t n, uint64_t seq)
{
    struct store_node *d = node_at(s, n);
    _Atomic uint32_t *b = bucket_of(s, atomic_load_explicit(&d->pgno, memory_order_relaxed));

    atomic_store_explicit(&d->seq, seq, memory_order_relaxed);
    atomic_store_explicit(&d->next, atomic_load_explicit(b, memory_order_relaxed), memory_order_relaxed);
    atomic_store_explicit(b, n, memory_order_release);
}

void node_push_last(struct store *s, uint32_t n, uint64_t seq)
{
    struct store_node *d = node_at(s, n);
    _Atomic uint32_t *p = bucket_of(s, atomic_load_explicit(&d->pgno, memory_order_relaxed));
    uint32_t at;

    assert(gen_is_open(s));
    atomic_store_explicit(&d->seq, seq, memory_order_relaxed);
    atomic_store_explicit(&d->next, 0, memory_order_relaxed);
    while ((at = atomic_load_explicit(p, memory_order_relaxed)) != 0) {
        p = &node_at(s, at)->next;
    }
    atomic_store_explicit(p, n, memory_order_release);
}

void node_unlink(struct store *s, uint32_t n)
{
    struct store_node *d = node_at(s, n);
    _Atomic uint32_t *p = bucket_of(s, atomic_load_explicit(&d->pgno, memory_order_relaxed));
    uint32_t at;

    assert(gen_is_open(s) && is_in_chain(s, n));
    while ((at = atomic_load_explicit(p, memory_order_relaxed)) != 0) {
        if (at == n) {
            atomic_store_explicit(p, atomic_load_explicit(&d->next, memory_order_relaxed), memory_order_release);
            return;
        }
        p = &node_at(s, at)->next;
    }
}

int store_frame_new(struct store *s, uint32_t pgno, uint32_t *node, struct err *e)
{
    int rv;

    if (s->attached) {
        return locals_take(s->locals, node, e);
    }
    pthread_mutex_lock(&s->mutex);
    rv = node_new(s, pgno, node, e);
    pthread_mutex_unlock(&s->mutex);
    return rv;
}

void store_frame_free(struct store *s, const uint32_t *nodes, uint32_t n)
{
    for (uint32_t i = 0; s->attached && i < n; i++) {
        locals_give(s->locals, nodes[i]);
    }
    if (s->attached) {
        return;
    }
    pthread_mutex_lock(&s->mutex);
    for (uint32_t i = 0; i < n; i++) {
        node_free(s, nodes[i]);
    }
    pthread_mutex_unlock(&s->mutex);
}

static uint8_t *own_frame(struct store *s, uint32_t node)
{
    return s->attached ? locals_page(s->locals, node) : frame_at(s, node);
}

void store_frame_write(struct store *s, uint32_t node, uint32_t offset, const void *buf, uint32_t n)
{
    copy_racy(own_frame(s, node) + offset, buf, n);
}

void store_frame_read(struct store *s, uint32_t node, uint32_t offset, void *buf, uint32_t n)
{
    copy_racy(buf, own_frame(s, node) + offset, n);
}

const uint8_t *store_frame(struct store *s, uint32_t node)
{
    return own_frame(s, node);
}
