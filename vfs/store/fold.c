/* Folding the newest agreed version into app.db: which pages, what must be kept of the old ones, and the moment when
 * app.db takes over. The writing itself is checkpoint.c's; the three calls stand around it (database.c). When a node
 * may be freed, and why a long reader keeps its snapshot, stands in trim.c. */
#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "vfs/store/store_impl.h"
#include "vfs/util/array.h"

/* Of free frames that are kept after a fold. To give them back takes milliseconds, in which everybody waits: so not while
 * writes go on, and would want them again. */
#define SPARE_BYTES ((size_t)8 << 20)
#define SPARE_BUSY_BYTES ((size_t)48 << 20)

uint64_t store_backlog_bytes(const struct store *s)
{
    return atomic_load(&s->backlog_bytes);
}

bool store_is_folding(const struct store *s)
{
    return atomic_load(&s->folding);
}

static int by_pgno(const void *a, const void *b)
{
    const struct fold_page *x = a, *y = b;

    return x->pgno < y->pgno ? -1 : x->pgno > y->pgno;
}

int store_fold_begin(struct store *s, struct fold *f, struct err *e)
{
    size_t room = 0;
    int rv;

    memset(f, 0, sizeof *f);
    rv = store_slot_take_own(s, &f->slot, e);
    if (rv != DUST_OK) {
        return rv;
    }
    pthread_mutex_lock(&s->mutex);
    store_agreed_info(s, &f->target);
    store_pin(s, f->slot, &f->snap); /* publishing needs the mutex, so this is the same version */
    assert(!s->folding && f->snap.seq == f->target.seq);
    f->n_pages_before = s->base.n_pages;
    f->empty = f->target.seq == s->base.seq;
    s->folding = !f->empty;
    s->backlog_from = f->target.seq;
    s->backlog_bytes = 0;
    for (uint32_t n = 1; !f->empty && n <= n_chunks(s) * CHUNK_NODES; n++) {
        struct store_node *d = node_at(s, n);
        uint32_t pgno = atomic_load_explicit(&d->pgno, memory_order_relaxed);
        uint64_t seq = atomic_load_explicit(&d->seq, memory_order_relaxed);
        uint32_t newest;

        if (pgno == 0 || pgno > f->target.n_pages || seq <= s->base.seq || seq > f->target.seq) {
            continue;
        }
        /* Private frames are in no chain, and older versions are not the first found. */
        newest = atomic_load_explicit(bucket_of(s, pgno), memory_order_relaxed);
        while (newest != 0 && (atomic_load_explicit(&node_at(s, newest)->pgno, memory_order_relaxed) != pgno ||
                                  atomic_load_explicit(&node_at(s, newest)->seq, memory_order_relaxed) >
                                      f->target.seq)) {
            newest = atomic_load_explicit(&node_at(s, newest)->next, memory_order_relaxed);
        }
        if (newest != n) {
            continue;
        }
        if (!ARRAY_MAKE_ROOM(f->pages, f->n, room, 256)) {
            pthread_mutex_unlock(&s->mutex);
            store_fold_end(s, f, DUST_BUSY);
            return err_set(e, DUST_NOMEM, "out of memory");
        }
        f->pages[f->n++] = (struct fold_page){.pgno = pgno, .node = n};
    }
    pthread_mutex_unlock(&s->mutex);
    if (f->n > 1) {
        qsort(f->pages, f->n, sizeof f->pages[0], by_pgno);
    }
    return DUST_OK;
}

/* Seq of the oldest node of a page that app.db's readers must not look below, 0 if there is none. */
static uint64_t oldest_of(struct store *s, uint32_t pgno)
{
    uint32_t n = atomic_load_explicit(bucket_of(s, pgno), memory_order_relaxed);
    uint64_t oldest = UINT64_MAX;

    for (; n != 0; n = atomic_load_explicit(&node_at(s, n)->next, memory_order_relaxed)) {
        if (atomic_load_explicit(&node_at(s, n)->pgno, memory_order_relaxed) == pgno) {
            oldest = atomic_load_explicit(&node_at(s, n)->seq, memory_order_relaxed);
        }
    }
    return oldest;
}

static int keep_page(struct store *s, uint32_t pgno, uint64_t limit, uint8_t *buf, store_base_fn base, void *ctx,
    struct err *e)
{
    const struct held *h;
    uint64_t oldest;
    uint32_t node;
    int rv = DUST_OK, rc;

    pthread_mutex_lock(&s->mutex);
    h = held_scan(s);
    oldest = oldest_of(s, pgno);
    if (!held_between(h, 1, oldest < limit ? oldest : limit)) {
        goto done;
    }
    rc = base(ctx, buf, s->page_size, (uint64_t)(pgno - 1) * s->page_size);
    if (rc != 0 && rc != SQLITE_CORRUPT && rc != SQLITE_IOERR_CORRUPTFS) {
        rv = err_set(e, DUST_IO, "cannot read page %u of the database file", pgno);
        goto done;
    }
    rv = node_new(s, pgno, &node, e);
    if (rv == DUST_OK) {
        struct store_node *d = node_at(s, node);

        copy_racy(frame_at(s, node), buf, s->page_size);
        atomic_store_explicit(&d->n_pages, s->base.n_pages, memory_order_relaxed);
        d->folded = 1;
        node_seal(s, node);
        if (rc != 0) { /* it is damaged: whoever would have read it in app.db is to get the same error here */
            atomic_store_explicit(&d->sum, ~atomic_load_explicit(&d->sum, memory_order_relaxed), memory_order_relaxed);
        }
        gen_open(s);
        node_push_last(s, node, 0);
        gen_close(s);
    }
done:
    pthread_mutex_unlock(&s->mutex);
    return rv;
}

static int keep_pages(struct store *s, const struct fold *f, store_base_fn base, void *ctx, struct err *e)
{
    uint64_t oldest_held = UINT64_MAX;
    uint32_t n = n_slots(s);
    uint8_t *buf;
    int rv = DUST_OK;

    for (uint32_t i = 0; i < n; i++) {
        uint64_t seq = slot_seq(s, i);

        if (seq != 0 && seq < oldest_held) {
            oldest_held = seq;
        }
    }
    if (oldest_held >= f->target.seq) {
        return DUST_OK; /* nobody reads anything older, and nobody can begin to */
    }
    buf = malloc(s->page_size);
    if (buf == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    for (uint32_t i = 0; rv == DUST_OK && i < f->n && f->pages[i].pgno <= f->n_pages_before; i++) {
        rv = keep_page(s, f->pages[i].pgno, f->target.seq, buf, base, ctx, e);
    }
    for (uint32_t pgno = f->target.n_pages + 1; rv == DUST_OK && pgno <= f->n_pages_before; pgno++) {
        rv = keep_page(s, pgno, f->target.seq, buf, base, ctx, e);
    }
    free(buf);
    return rv;
}

/* Only from here on can those who are attached go on reading if this host ends and app.db comes to that version. */
int store_fold_keep(struct store *s, struct fold *f, store_base_fn base, void *ctx, struct err *e)
{
    int rv = keep_pages(s, f, base, ctx, e);

    if (rv == DUST_OK) {
        pthread_mutex_lock(&s->mutex);
        s->next = f->target.id;
        store_tell(s);
        pthread_mutex_unlock(&s->mutex);
    }
    return rv;
}

static void mark_folded(struct store *s, const struct fold_page *p)
{
    uint32_t n = atomic_load_explicit(bucket_of(s, p->pgno), memory_order_relaxed);

    for (; n != 0; n = atomic_load_explicit(&node_at(s, n)->next, memory_order_relaxed)) {
        if (atomic_load_explicit(&node_at(s, n)->pgno, memory_order_relaxed) == p->pgno) {
            node_at(s, n)->folded = n == p->node;
        }
    }
}

/* Beyond the new end of app.db nothing equals what app.db has. */
static void forget_folded_beyond(struct store *s, uint32_t n_pages)
{
    for (uint32_t n = 1; n <= n_chunks(s) * CHUNK_NODES; n++) {
        if (atomic_load_explicit(&node_at(s, n)->pgno, memory_order_relaxed) > n_pages) {
            node_at(s, n)->folded = 0;
        }
    }
}

void store_fold_end(struct store *s, struct fold *f, int outcome)
{
    bool done = outcome == DUST_OK;
    const struct held *h;
    struct version *v;

    pthread_mutex_lock(&s->mutex);
    if (f->snap.seq != 0) { /* not before: the nodes in f->pages would be free, and could be those of other versions by now */
        store_unpin(s, &f->snap);
    }
    store_slot_give(s, f->slot);
    s->folding = false;
    h = held_scan(s);
    gen_open(s);
    if (done && !f->empty) {
        for (uint32_t i = 0; i < f->n; i++) {
            assert(node_at(s, f->pages[i].node)->pgno == f->pages[i].pgno); /* the fold's snapshot has kept it */
            mark_folded(s, &f->pages[i]);
        }
        if (f->target.n_pages < f->n_pages_before) {
            forget_folded_beyond(s, f->target.n_pages);
        }
        s->base = f->target;
        atomic_store(&s->head->base, f->target.seq);
        atomic_store(&s->head->base_n_pages, f->target.n_pages);
        store_tell(s);
    } else if (outcome == DUST_BUSY) {
        s->next = (struct vid){{0}}; /* what was kept goes now */
        store_tell(s);
    } else if (!done) {
        for (uint32_t n = 1; n <= n_chunks(s) * CHUNK_NODES; n++) {
            node_at(s, n)->folded = 0; /* app.db may hold anything now */
        }
    }
    store_trim(s, h);
    gen_close(s);
    while (done && (v = s->oldest) != NULL && v->seq <= s->base.seq) {
        assert(v->state == VERSION_AGREED);
        s->oldest = v->next;
        s->n_versions--;
        if (v->next != NULL) {
            v->next->prev = NULL;
        }
        if (s->newest == v) {
            s->newest = NULL;
        }
        if (s->agreed == v) {
            s->agreed = NULL;
        }
        free(v);
    }
    while (store_release_idle(s, s->backlog_bytes != 0 ? SPARE_BUSY_BYTES : SPARE_BYTES)) {
        pthread_mutex_unlock(&s->mutex);
        nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL); /* so that those who wait get the mutex */
        pthread_mutex_lock(&s->mutex);
    }
    pthread_mutex_unlock(&s->mutex);
    if (done) {
        store_erase_if_due(s);
    }
    free(f->pages);
    memset(f, 0, sizeof *f);
}
