/* The page store: its file, and the readers' side. version.c holds what changes the history, frame.c the room for it.
 *
 * Why readers need no lock. A reader writes the seq it wants into its slot and then looks at `agreed` again: if that
 * has moved, it takes the newer one. Whoever is about to free a node first makes the newer version visible and then
 * looks at all slots. So either the reader sees the newer version, or the freeing side sees the reader (both sides
 * are sequentially consistent there). A node that a held snapshot resolves to is therefore never freed, except when
 * app.db has come to hold the same content.
 *
 * Why a lookup may go wrong for a moment, and why that is harmless. A chain may be cut, a frame reused or app.db
 * written just while a reader walks, copies or reads. All of these open the generation (odd), change, and close it
 * (even). A reader notes the generation first and accepts what it read only if it was even then and is the same
 * afterwards; otherwise it does it over. Pushing a newer node at the front of a chain needs none of this: an older
 * snapshot walks past it.
 *
 * Invariants
 *   base <= agreed <= head                          (seqs)
 *   every chain holds the nodes of one page newest first
 *   a private frame (transaction under way) is in no chain
 *   slot.seq != 0  =>  slot.owner != 0 */
#include "vfs/store/store_impl.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mman.h>
#include <unistd.h>

#include "vfs/format/page_sum.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/place.h"

#define READ_TRIES 256 /* lock-free attempts before the mutex is taken, */
#define READ_YIELD 8   /* of which each such gives up the processor */

struct store *store_new(const char *path)
{
    struct store *s = calloc(1, sizeof *s);

    if (s == NULL) {
        return NULL;
    }
    s->path = strdup(path);
    s->held = malloc(sizeof *s->held);
    if (s->path == NULL || s->held == NULL) {
        free(s->held);
        free(s->path);
        free(s);
        return NULL;
    }
    s->fd = -1;
    atomic_init(&s->refs, 1);
    pthread_mutex_init(&s->mutex, NULL);
    cond_init_monotonic(&s->changed);
    atomic_init(&s->durable, UINT64_MAX);
    return s;
}

void store_place(struct store *s, uint32_t page_size)
{
    s->page_size = page_size;
    s->chunks_at = CHUNKS_AT;
    s->chunk_size = CHUNK_NODES * (sizeof(struct store_node) + (size_t)page_size);
}

void store_find(struct store *s)
{
    s->head = (struct store_head *)s->region.base;
    s->buckets = (_Atomic uint32_t *)(s->region.base + BUCKETS_AT);
}

int store_open(struct store **out, const char *path, struct err *e)
{
    struct store *s = store_new(path);
    int rv;

    if (s == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    /* Whoever has the old one mapped keeps it as it is. */
    if (unlink(path) != 0 && errno != ENOENT) {
        rv = err_sys(e, errno, "cannot remove the old %s", path);
        goto fail;
    }
    s->fd = ownership_open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW);
    if (s->fd < 0) {
        rv = err_sys(e, errno, "cannot create %s", path);
        goto fail;
    }
    rv = region_open(&s->region, s->fd, PROT_READ | PROT_WRITE, STORE_RESERVE, e);
    if (rv == DUST_OK) {
        /* Reading ahead would fill megabytes with zeros for a database that changes two pages. */
        (void)madvise(s->region.base, 2 * CHUNKS_AT, MADV_RANDOM);
        rv = region_grow(&s->region, CHUNKS_AT, e);
    }
    if (rv != DUST_OK) {
        goto fail;
    }
    s->owner = STORE_HOST;
    store_find(s);
    s->readers = (struct store_readers *)(s->region.base + READERS_AT);
    s->slots = (struct store_slot *)(s->region.base + SLOTS_AT);
    s->head->format = STORE_FORMAT;
    s->head->pid = (uint32_t)getpid();
    *out = s;
    return DUST_OK;
fail:
    if (s->fd >= 0) {
        unlink(path); /* what it has of a full disk already */
    }
    store_close(s);
    return rv;
}

int store_format(
    struct store *s, uint32_t page_size, const struct vid *id, uint64_t index, uint32_t n_pages, struct err *e)
{
    if (s->page_size != 0) {
        return err_set(e, DUST_MISUSE, "the page store is already initialized");
    }
    if (page_size < 512 || page_size > 65536 || (page_size & (page_size - 1)) != 0) {
        return err_set(e, DUST_CORRUPT, "%u is not a valid page size", page_size);
    }
    pthread_mutex_lock(&s->mutex);
    store_place(s, page_size);
    s->head->page_size = page_size;
    atomic_store(&s->head->any_page_size, 1);
    atomic_store(&s->head->records_times, 1);
    s->next_seq = 2;
    s->base = (struct head_info){.seq = 1, .index = index, .id = *id, .n_pages = n_pages};
    s->applied = index;
    atomic_store(&s->head->base, 1);
    atomic_store(&s->head->base_n_pages, n_pages);
    atomic_store(&s->head->agreed, 1);
    atomic_store(&s->head->head, 1);
    store_tell(s);
    atomic_store(&s->head->applied, index);
    s->head->magic = STORE_MAGIC;
    pthread_mutex_unlock(&s->mutex);
    return DUST_OK;
}

struct store *store_ref(struct store *s)
{
    atomic_fetch_add(&s->refs, 1);
    return s;
}

void store_close(struct store *s)
{
    if (s == NULL || atomic_fetch_sub(&s->refs, 1) != 1) {
        return;
    }
    while (s->oldest != NULL) {
        struct version *v = s->oldest;

        s->oldest = v->next;
        free(v);
    }
    if (s->attached) {
        attach_unmap(s);
    } else if (s->head != NULL) {
        struct file_place own;

        if (store_state(s) != STORE_LEFT) { /* a client process may not have seen that yet */
            atomic_store(&s->head->state, STORE_CLOSED);
        }
        place_note_fd(&own, s->fd);
        if (!place_lost(&own, s->path)) { /* else the data directory is another member's by now */
            unlink(s->path); /* not emptied: others may have it mapped */
        }
    }
    region_close(&s->region);
    free(s->held);
    fd_close(s->fd);
    pthread_cond_destroy(&s->changed);
    pthread_mutex_destroy(&s->mutex);
    free(s->path);
    free(s);
}

uint32_t store_page_size(const struct store *s)
{
    return s->page_size;
}

/* ---- readers ---- */

static bool take_slot(struct store *s, uint32_t from, uint32_t to, uint32_t *slot)
{
    for (uint32_t i = from; i < to; i++) {
        uint32_t nobody = 0;

        if (atomic_load_explicit(&s->slots[i].owner, memory_order_relaxed) == 0 &&
            atomic_compare_exchange_strong(&s->slots[i].owner, &nobody, s->owner)) {
            uint32_t seen = atomic_load(&s->readers->n_slots);

            while (seen < i + 1 && !atomic_compare_exchange_weak(&s->readers->n_slots, &seen, i + 1)) {
            }
            atomic_store(&s->slots[i].shown, 0); /* the mark of an earlier reader (mirror.h) */
            *slot = i;
            return true;
        }
    }
    return false;
}

int store_slot_take(struct store *s, uint32_t *slot, struct err *e)
{
    return take_slot(s, STORE_OWN_SLOTS, STORE_MAX_SLOTS, slot)
               ? DUST_OK
               : err_set(e, DUST_TOOBIG,
                     "too many connections have this database open: all %d reader slots are in use (a connection that "
                     "has written uses two). Close some connections",
                     STORE_MAX_SLOTS - STORE_OWN_SLOTS);
}

int store_slot_take_own(struct store *s, uint32_t *slot, struct err *e)
{
    return take_slot(s, 0, STORE_OWN_SLOTS, slot) ? DUST_OK : store_slot_take(s, slot, e);
}

/* The host frees the slots of a process when its connection ends, also if both live on; others may have them by now. */
static bool is_ours(const struct store *s, uint32_t slot)
{
    return !s->attached || atomic_load(&s->slots[slot].owner) == s->owner;
}

void store_slot_give(struct store *s, uint32_t slot)
{
    if (!is_ours(s, slot)) {
        return;
    }
    atomic_store(&s->slots[slot].seq, 0);
    atomic_store(&s->slots[slot].owner, 0);
}

static bool is_mapped(const struct store *s, uint32_t node)
{
    return node <= n_chunks(s) * CHUNK_NODES;
}

/* What is known of a page at some seq. */
struct place {
    uint32_t node; /* 0: it is in app.db */
    uint32_t n_pages, sum;
    uint64_t seq;
    bool lost; /* nobody knows: the chain leads nowhere, or in circles */
};

/* To be believed only if the generation stays: a chain may be cut just now. */
static struct place lookup(struct store *s, uint32_t pgno, uint64_t seq)
{
    uint32_t n = atomic_load_explicit(bucket_of(s, pgno), memory_order_acquire), steps = 0;

    while (n != 0) {
        struct store_node room;
        const struct store_node *d = is_mapped(s, n) ? node_at(s, n) : store_node_beyond(s, n, &room);

        if (d == NULL || steps++ > atomic_load_explicit(&s->head->n_chunks, memory_order_relaxed) * CHUNK_NODES) {
            return (struct place){.lost = true};
        }
        if (atomic_load_explicit(&d->pgno, memory_order_relaxed) == pgno &&
            atomic_load_explicit(&d->seq, memory_order_relaxed) <= seq) {
            return (struct place){.node = n,
                .seq = atomic_load_explicit(&d->seq, memory_order_relaxed),
                .n_pages = atomic_load_explicit(&d->n_pages, memory_order_relaxed),
                .sum = atomic_load_explicit(&d->sum, memory_order_relaxed)};
        }
        n = atomic_load_explicit(&d->next, memory_order_acquire);
    }
    return (struct place){.node = 0};
}

/* Nothing changes just now, or any more. */
static bool stands_still(struct store *s, uint64_t gen, struct patience *p)
{
    return gen % 2 == 0 || (s->attached && attach_stands_still(s, gen, p));
}

uint64_t store_generation(const struct store *s)
{
    return atomic_load_explicit(&s->head->gen, memory_order_acquire);
}

static uint32_t size_at(struct store *s, uint64_t seq)
{
    struct patience p = {.n = 0};
    struct store_told told;
    unsigned tries = 0;

    store_hear(s, &told);
    if (seq == told.agreed.seq) {
        return told.agreed.n_pages; /* its page 1 is behind those of all speculative versions */
    }
    for (;;) {
        uint64_t gen = atomic_load_explicit(&s->head->gen, memory_order_acquire);
        bool still = stands_still(s, gen, &p);
        struct place first = lookup(s, 1, seq);
        uint32_t size = first.node != 0 ? first.n_pages
                                        : atomic_load_explicit(&s->head->base_n_pages, memory_order_relaxed);

        atomic_thread_fence(memory_order_acquire);
        if (still && atomic_load_explicit(&s->head->gen, memory_order_relaxed) == gen) {
            return size;
        }
        if (s->attached) {
            attach_wait(s, tries++);
        }
    }
}

/* Its pages are being given back, or have been: on tmpfs even to look there takes space, and without any it is a SIGBUS. */
static bool has_ended(const struct store *s)
{
    return s->attached && store_state(s) >= STORE_CLOSED;
}

static void pin(struct store *s, uint32_t slot, struct snap *snap, _Atomic uint64_t *what)
{
    struct store_slot *mine = &s->slots[slot];
    uint64_t seq = atomic_load(what), again;

    for (;;) {
        uint32_t epoch = atomic_load(&s->head->epoch);

        atomic_store_explicit(&mine->dead, 0, memory_order_relaxed); /* before whatever is done on seeing the next */
        atomic_store(&mine->seq, seq);
        again = atomic_load(what);
        if (again == seq && atomic_load(&s->head->epoch) == epoch) {
            break;
        }
        seq = again;
    }
    snap->slot = slot;
    snap->seq = seq;
    snap->n_pages = has_ended(s) ? 0 : size_at(s, seq); /* (whoever is attached looks at the state before it uses that) */
}

void store_pin(struct store *s, uint32_t slot, struct snap *snap)
{
    pin(s, slot, snap, &s->head->agreed);
}

void store_pin_head(struct store *s, uint32_t slot, struct snap *snap)
{
    pin(s, slot, snap, &s->head->head);
}

void store_pin_staged(struct store *s, uint32_t slot, struct snap *snap, const struct version *v)
{
    atomic_store(&s->slots[slot].dead, 0);
    atomic_store(&s->slots[slot].seq, v->seq);
    *snap = (struct snap){.seq = v->seq, .n_pages = v->n_pages, .slot = slot};
}

bool store_snap_void(struct store *s, const struct snap *snap)
{
    return atomic_load(&s->slots[snap->slot].dead) == (uint32_t)snap->seq;
}

void store_unpin(struct store *s, struct snap *snap)
{
    if (is_ours(s, snap->slot)) {
        atomic_store_explicit(&s->slots[snap->slot].seq, 0, memory_order_release);
    }
    snap->seq = 0;
}

void node_seal(struct store *s, uint32_t n)
{
    atomic_store_explicit(
        &node_at(s, n)->sum, (uint32_t)page_sum(frame_at(s, n), s->page_size), memory_order_relaxed);
}

bool store_frame_sound(struct store *s, uint32_t node, uint64_t sum)
{
    return atomic_load_explicit(&node_at(s, node)->sum, memory_order_relaxed) == (uint32_t)sum;
}

bool store_has(struct store *s, uint32_t pgno, uint64_t seq)
{
    bool has;

    pthread_mutex_lock(&s->mutex);
    has = lookup(s, pgno, UINT64_MAX).node != lookup(s, pgno, seq).node;
    pthread_mutex_unlock(&s->mutex);
    return has;
}

#define FRAME_DAMAGED INT32_MIN /* among the codes of read_once; the caller's own are others */
#define FRAME_NO_MEMORY (INT32_MIN + 1)

static int read_whole(struct store *s, const struct place *at, void *buf)
{
    if (is_mapped(s, at->node)) {
        copy_racy(buf, frame_at(s, at->node), s->page_size);
    } else if (!store_frame_beyond(s, at->node, buf, s->page_size)) {
        return FRAME_DAMAGED;
    }
    return (uint32_t)page_sum(buf, s->page_size) == at->sum ? 0 : FRAME_DAMAGED;
}

/* Rare: the process has too little address space to map the frame. */
static int read_part_of_copy(struct store *s, const struct place *at, uint32_t offset, uint32_t n, void *buf)
{
    uint8_t *whole = malloc(s->page_size);
    int rv;

    if (whole == NULL) {
        return FRAME_NO_MEMORY;
    }
    rv = read_whole(s, at, whole);
    memcpy(buf, whole + offset, n);
    free(whole);
    return rv;
}

/* First copied, then checked: what was damaged when it was copied is not handed out. */
static int read_frame(struct store *s, const struct place *at, uint32_t offset, uint32_t n, void *buf)
{
    if (n == s->page_size) {
        return read_whole(s, at, buf);
    }
    if (RACES_ARE_REPORTED || !is_mapped(s, at->node)) {
        return read_part_of_copy(s, at, offset, n, buf);
    }
    copy_racy(buf, frame_at(s, at->node) + offset, n);
    return (uint32_t)page_sum(frame_at(s, at->node), s->page_size) == at->sum ? 0 : FRAME_DAMAGED;
}

static int read_once(struct store *s, struct snap *snap, uint32_t pgno, uint32_t offset, uint32_t n, void *buf,
    store_base_fn base, void *ctx, uint64_t *seq)
{
    struct place at = lookup(s, pgno, snap->seq);

    *seq = at.seq;
    if (at.lost) {
        return FRAME_DAMAGED;
    }
    if (at.node != 0) {
        return read_frame(s, &at, offset, n, buf);
    }
    return base(ctx, buf, n, (uint64_t)(pgno - 1) * s->page_size + offset);
}

int store_read(struct store *s, struct snap *snap, uint32_t pgno, uint32_t offset, uint32_t n, void *buf,
    store_base_fn base, void *ctx)
{
    uint64_t seq;

    return store_read_version(s, snap, pgno, offset, n, buf, base, ctx, &seq);
}

int store_read_version(struct store *s, struct snap *snap, uint32_t pgno, uint32_t offset, uint32_t n, void *buf,
    store_base_fn base, void *ctx, uint64_t *seq)
{
    struct patience p = {.n = 0};
    int rv;

    if (has_ended(s)) {
        return DUST_CLOSED;
    }
    for (unsigned i = 0;; i++) {
        uint64_t gen = atomic_load_explicit(&s->head->gen, memory_order_acquire);

        if (i >= READ_TRIES && !s->attached) {
            pthread_mutex_lock(&s->mutex);
            rv = read_once(s, snap, pgno, offset, n, buf, base, ctx, seq);
            pthread_mutex_unlock(&s->mutex);
            break;
        }
        if (stands_still(s, gen, &p)) {
            rv = read_once(s, snap, pgno, offset, n, buf, base, ctx, seq);
            atomic_thread_fence(memory_order_acquire);
            if (atomic_load_explicit(&s->head->gen, memory_order_relaxed) == gen) {
                break;
            }
        }
        if (s->attached && !attach_wait(s, i)) {
            return DUST_CLOSED;
        }
        if (!s->attached && i % READ_YIELD == READ_YIELD - 1) {
            sched_yield(); /* whoever changes the chains may not have a processor */
        }
    }
    if (has_ended(s) || !is_ours(s, snap->slot)) {
        return DUST_CLOSED; /* what was read may have been freed before */
    }
    if (store_snap_void(s, snap)) {
        return DUST_VOID;
    }
    if (rv == FRAME_DAMAGED) {
        return DUST_CORRUPT;
    }
    if (rv == FRAME_NO_MEMORY) {
        return DUST_NOMEM;
    }
    return rv == 0 ? DUST_OK : rv > 0 ? -rv : rv;
}
