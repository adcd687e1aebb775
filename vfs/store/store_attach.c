/* The page store of another process, for reading (ARCHITECTURE.md, "Several processes").
 *
 * The file is mapped twice: all of it for reading, and the slots, which a reader has to write, for writing. So a stray
 * write in an attached process hurts nobody's pages. What stands in the file is believed as far as it was checked: a
 * number of a node only if the file is long enough for it to be there.
 *
 * The pages of this process's own transactions are its own memory ("locals"), under the same calls as a host's private
 * frames; numbers of locals and of the file's nodes have nothing to do with each other.
 *
 *   LIVE ──a new host──▶ SUPERSEDED ──it is about to write app.db──▶ CLOSED
 *   LIVE ──the member has left its cluster──▶ LEFT
 *
 * A host that dies in the middle of a change leaves the generation odd. Nothing changes any more then, and what a held
 * snapshot needs is there: nodes are cut out of their chains one by one, and only those that nobody needs. So once the
 * store is SUPERSEDED, what was read counts. It does, too, if the generation has been the same odd one for a while: the host
 * was stopped. If it goes on just then, no harm is done, for what is cut out is used for something else only after the change.
 *
 * A snapshot is taken only while the store is LIVE: first the slot is written, then the state is looked at; whoever
 * changes the state then looks at the slots. What was read counts unless the store was CLOSED afterwards. */
#include "vfs/store/store_impl.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <sodium.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "vfs/util/fd.h"

#define END_GRACE_MS 50
#define PATIENCE 1000u
#define STOPPED 100u /* so many tries more, of a millisecond each */

/* ---- mapping ---- */

static size_t file_size(int fd)
{
    struct stat st;

    return fstat(fd, &st) == 0 && st.st_size > 0 ? (size_t)st.st_size : 0;
}

static uint32_t chunks_in(const struct store *s, size_t size)
{
    return size > s->chunks_at ? (uint32_t)((size - s->chunks_at) / s->chunk_size) : 0;
}

/* Learn how many there are. Only as many as there is file for, and of these, as are mapped, are touched. */
static uint32_t look_again(struct store *s)
{
    uint32_t n = atomic_load_explicit(&s->head->n_chunks, memory_order_acquire);
    uint32_t there = chunks_in(s, file_size(s->fd)), mapped = chunks_in(s, s->region.reserve);

    there = n < there ? n : there;
    atomic_store_explicit(&s->n_chunks, there < mapped ? there : mapped, memory_order_relaxed);
    return there;
}

static bool read_file(const struct store *s, void *buf, size_t n, size_t offset)
{
    return pread(s->fd, buf, n, (off_t)offset) == (ssize_t)n;
}

const struct store_node *store_node_beyond(struct store *s, uint32_t node, struct store_node *room)
{
    if (!s->attached || node > look_again(s) * CHUNK_NODES) {
        return NULL;
    }
    if (node <= n_chunks(s) * CHUNK_NODES) {
        return node_at(s, node);
    }
    return read_file(s, room, sizeof *room, node_offset(s, node)) ? room : NULL;
}

bool store_frame_beyond(const struct store *s, uint32_t node, void *buf, size_t n)
{
    return s->attached && read_file(s, buf, n, frame_offset(s, node));
}

/* A mapping begins at a page of memory. Where those have more than 4 KiB, the writable one includes the head. */
static size_t slots_map_at(void)
{
    return READERS_AT - READERS_AT % (size_t)sysconf(_SC_PAGESIZE);
}

static int map(struct store *s, struct err *e)
{
    size_t at = slots_map_at();
    uint8_t *p;
    int rv = region_open(&s->region, s->fd, PROT_READ, STORE_RESERVE, e);

    if (rv != DUST_OK) {
        return rv;
    }
    p = mmap(NULL, BUCKETS_AT - at, PROT_READ | PROT_WRITE, MAP_SHARED, s->fd, (off_t)at);
    if (p == MAP_FAILED) {
        return region_mapping_error(e);
    }
    s->slots_map = p;
    s->readers = (struct store_readers *)(p + (READERS_AT - at));
    s->slots = (struct store_slot *)(p + (SLOTS_AT - at));
    store_find(s);
    return DUST_OK;
}

static bool laid_out(const struct store_head *h)
{
    return h->magic == STORE_MAGIC && h->format == STORE_FORMAT && h->page_size >= 512 && h->page_size <= 65536 &&
           (h->page_size & (h->page_size - 1)) == 0;
}

int store_attach(struct store **out, const char *path, uint32_t owner, struct err *e)
{
    struct store *s = store_new(path);
    int rv = DUST_OK;

    if (s == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    s->attached = true;
    s->owner = owner;
    s->fd = fd_high(open(path, O_RDWR | O_CLOEXEC | O_NOFOLLOW));
    if (s->fd < 0 && errno != ENOENT) {
        rv = err_sys(e, errno, "cannot open %s", path);
    } else if (s->fd < 0 || file_size(s->fd) < CHUNKS_AT) {
        rv = err_set(e, DUST_AGAIN, "%s has not been created yet", path);
    } else {
        rv = map(s, e);
    }
    if (rv == DUST_OK && !laid_out(s->head)) {
        rv = err_set(e, DUST_AGAIN, "%s is not initialized yet, or was created by a different version of dust", path);
    }
    if (rv != DUST_OK) {
        store_close(s);
        return rv;
    }
    store_place(s, s->head->page_size);
    s->locals = locals_new(s->page_size, path);
    if (s->locals == NULL) {
        store_close(s);
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    look_again(s);
    *out = s;
    return DUST_OK;
}

void attach_unmap(struct store *s)
{
    if (s->slots_map != NULL) {
        munmap(s->slots_map, BUCKETS_AT - slots_map_at());
        s->slots_map = NULL;
    }
    locals_delete(s->locals);
    s->locals = NULL;
}

bool attach_wait(const struct store *s, unsigned i)
{
    struct timespec ms = {.tv_nsec = 1000000};

    if (store_state(s) != STORE_LIVE) {
        return store_state(s) == STORE_SUPERSEDED; /* it stands still now */
    }
    if (i < PATIENCE) {
        sched_yield();
    } else {
        nanosleep(&ms, NULL); /* the host stands still in the middle of a change, or is gone */
    }
    return true;
}

bool attach_stands_still(struct store *s, uint64_t gen, struct patience *p)
{
    p->n = p->gen == gen ? p->n + 1 : 0;
    p->gen = gen;
    if (p->n > PATIENCE + STOPPED) {
        atomic_store(&s->stopped_at, gen);
    }
    return store_state(s) != STORE_LIVE || atomic_load(&s->stopped_at) == gen;
}

/* ---- what the host tells ---- */

void store_hear(const struct store *s, struct store_told *out)
{
    uint32_t gen;

    do {
        gen = atomic_load_explicit(&s->head->told_gen, memory_order_acquire);
        copy_racy(out, &s->head->told[gen % 2], sizeof *out);
        atomic_thread_fence(memory_order_acquire);
    } while (atomic_load_explicit(&s->head->told_gen, memory_order_relaxed) != gen);
}

enum store_state store_state(const struct store *s)
{
    return (enum store_state)atomic_load(&s->head->state);
}

bool store_attached(const struct store *s)
{
    return s->attached;
}

/* The mapping of an attached store is for reading; its file is not. */
void store_set_state(struct store *s, enum store_state state)
{
    uint32_t v = (uint32_t)state;

    if (!s->attached) {
        atomic_store(&s->head->state, v);
    } else if (pwrite(s->fd, &v, sizeof v, offsetof(struct store_head, state)) != sizeof v) {
        /* blocks of it are allocated: it cannot fail for want of space */
    }
}

void store_end(struct store *s)
{
    const struct timespec grace = {.tv_nsec = END_GRACE_MS * 1000000};
    size_t size = file_size(s->fd);

    store_set_state(s, STORE_CLOSED);
    nanosleep(&grace, NULL); /* whoever has looked at the state before is in the middle of a page, and says nothing after it */
    if (store_state(s) == STORE_CLOSED && size > BUCKETS_AT) {
        region_release(&s->region, BUCKETS_AT, size - BUCKETS_AT);
    }
}

static int supersede(const char *path, struct err *e)
{
    const uint32_t state = STORE_SUPERSEDED;
    int fd = fd_high(open(path, O_RDWR | O_CLOEXEC | O_NOFOLLOW)), rv = DUST_OK;
    struct store_head h;

    if (fd < 0) {
        return errno == ENOENT ? DUST_OK : err_sys(e, errno, "cannot open the old %s", path);
    }
    if (pread(fd, &h, sizeof h, 0) == sizeof h && h.magic == STORE_MAGIC && h.state == STORE_LIVE && /* of any format */
        pwrite(fd, &state, sizeof state, offsetof(struct store_head, state)) != sizeof state) {
        rv = err_sys(e, errno, "cannot write the old %s", path);
    }
    close(fd);
    return rv;
}

int store_take_name(struct store *s, const char *path, struct err *e)
{
    char *name = strdup(path);
    int rv = name != NULL ? supersede(path, e) : err_set(e, DUST_NOMEM, "out of memory");

    if (rv == DUST_OK && rename(s->path, path) != 0) {
        rv = err_sys(e, errno, "cannot create the new %s", path);
    }
    if (rv != DUST_OK) {
        free(name);
        return rv;
    }
    free(s->path);
    s->path = name;
    return DUST_OK;
}

int store_remove(const char *path, struct err *e)
{
    int rv = supersede(path, e);

    if (rv == DUST_OK && unlink(path) != 0 && errno != ENOENT) {
        rv = err_sys(e, errno, "cannot remove the old %s", path);
    }
    return rv;
}

bool store_stands_on(const struct store *s, const struct vid *id)
{
    struct store_told told;

    store_hear(s, &told);
    return vid_equal(id, &told.base.id) || vid_equal(id, &told.next);
}

void store_set_caught_up(struct store *s, bool yes)
{
    atomic_store_explicit(&s->head->caught_up, yes, memory_order_release);
}

bool store_caught_up(const struct store *s)
{
    return atomic_load_explicit(&s->head->caught_up, memory_order_acquire) != 0;
}

void store_set_turn_of(struct store *s, uint32_t owner, uint32_t slot)
{
    atomic_store(&s->head->turn_of, owner != 0 ? (uint64_t)owner << 32 | (slot + 1) : 0);
}

uint32_t store_turn_of(const struct store *s, uint32_t *slot)
{
    uint64_t v = atomic_load(&s->head->turn_of);

    *slot = (uint32_t)v - 1;
    return (uint32_t)(v >> 32);
}

uint32_t store_owner(const struct store *s)
{
    return s->owner;
}

void store_set_hosts_own(struct store *s, uint64_t seq)
{
    uint64_t seen = atomic_load(&s->head->hosts_own);

    while (seen < seq && !atomic_compare_exchange_weak(&s->head->hosts_own, &seen, seq)) {
    }
}

bool store_ahead_of_host(const struct store *s)
{
    return atomic_load(&s->head->hosts_own) > atomic_load(&s->head->agreed);
}

/* ---- slots that the host fills ---- */

uint64_t store_offer(struct store *s, uint32_t slot)
{
    uint64_t offer;

    randombytes_buf(&offer, sizeof offer);
    offer |= SLOT_OFFERED;
    atomic_store(&s->slots[slot].dead, 0);
    atomic_store(&s->slots[slot].seq, offer);
    return offer;
}

void store_pin_offered(struct store *s, uint32_t slot, uint64_t offer, uint64_t seq)
{
    if (offer >= SLOT_OFFERED) {
        atomic_compare_exchange_strong(&s->slots[slot].seq, &offer, seq);
    }
}

/* ---- slots, for the host ---- */

bool store_slot_is(struct store *s, uint32_t slot, uint32_t owner)
{
    return slot < STORE_MAX_SLOTS && atomic_load(&s->slots[slot].owner) == owner;
}

uint32_t store_free_slots(struct store *s, uint32_t owner)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < n_slots(s); i++) {
        if (atomic_load(&s->slots[i].owner) == owner) {
            store_slot_give(s, i);
            n++;
        }
    }
    return n;
}

bool store_has_guests(struct store *s)
{
    uint32_t owner = 0;

    for (uint32_t i = 0; i < n_slots(s) && (owner == 0 || owner == STORE_HOST); i++) {
        owner = atomic_load(&s->slots[i].owner);
    }
    return owner != 0 && owner != STORE_HOST;
}

uint32_t store_held_by(struct store *s, uint32_t owner, uint64_t *oldest)
{
    uint32_t n = 0;

    *oldest = 0;
    for (uint32_t i = 0; i < n_slots(s); i++) {
        uint64_t seq = slot_seq(s, i);
        uint32_t who = atomic_load(&s->slots[i].owner);

        if (seq != 0 && (owner == 0 ? who != STORE_HOST : who == owner)) {
            n++;
            *oldest = *oldest == 0 || seq < *oldest ? seq : *oldest;
        }
    }
    return n;
}
