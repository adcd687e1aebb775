#include "tools/dust/run/view/wal_index.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stddef.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tools/dust/run/view/copy.h"
#include "vfs/util/byte_lock.h"
#include "vfs/util/bytes.h"

#define FORMAT 3007000
#define WAL_MAGIC 0x377f0682U /* with little-endian checksums */
#define MARKS 5
#define MARK_UNUSED UINT32_MAX
#define BLOCK_FRAMES 4096U
#define BLOCK_SLOTS 8192U
#define HASH_FACTOR 383U
#define GROWTH_BYTES ((uint64_t)64 << 10) /* SQLite maps whole pages of memory, which may be this large */
#define MAP_BYTES ((size_t)1 << 30)       /* enough for 134 million frames */

/* Offsets in the WAL's header, and in a frame's. */
enum { AT_WAL_FORMAT = 4, AT_WAL_PAGE_SIZE = 8, AT_WAL_SALT = 16, AT_WAL_SUM = 24 };
enum { AT_FRAME_PAGES = 4, AT_FRAME_SALT = 8, AT_FRAME_SUM = 16 };

struct header {
    uint32_t format, unused, changes;
    uint8_t is_initialized, has_big_endian_sums;
    uint16_t page_size;
    uint32_t frames, n_pages, frame_sum[2], salt[2], sum[2];
};

/* It lies over the first page numbers of the first block. */
struct top {
    struct header copies[2]; /* a writer changes the second one first */
    _Atomic uint32_t checkpointed, marks[MARKS];
    uint8_t locks[8];
    _Atomic uint32_t attempted, unused;
};

struct block {
    uint32_t pgnos[BLOCK_FRAMES];
    _Atomic uint16_t slots[BLOCK_SLOTS]; /* a hash table of positions among the block's page numbers, from 1 */
};

#define TOP_FRAMES ((uint32_t)(sizeof(struct top) / sizeof(uint32_t)))

_Static_assert(sizeof(struct top) == 136 && offsetof(struct top, locks) == WAL_LOCK_WRITE, "SQLite's layout");

static struct top *top_of(const struct wal_index *w)
{
    return (struct top *)(void *)w->map;
}

static int allocate(struct wal_index *w, uint64_t bytes)
{
    int error = 0;

    bytes = (bytes + GROWTH_BYTES - 1) / GROWTH_BYTES * GROWTH_BYTES;
    if (bytes > w->allocated) {
        error = bytes <= MAP_BYTES ? posix_fallocate(w->fd, 0, (off_t)bytes) : EFBIG;
        w->allocated = error == 0 ? bytes : w->allocated;
    }
    return error;
}

int wal_index_open(struct wal_index *w)
{
    void *map;

    *w = (struct wal_index){.fd = memfd_create("dust-shm", MFD_CLOEXEC | MFD_ALLOW_SEALING)};
    map = w->fd >= 0 ? mmap(NULL, MAP_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, w->fd, 0) : MAP_FAILED;
    if (map == MAP_FAILED) {
        return errno;
    }
    w->map = map;
    if (fcntl(w->fd, F_ADD_SEALS, F_SEAL_SHRINK) != 0) { /* a program that shortened it would cause SIGBUS here */
        return errno;
    }
    /* The first SQLite to use the index would otherwise empty it. */
    return byte_lock(w->fd, F_RDLCK, WAL_LOCK_IN_USE, 1) ? allocate(w, sizeof(struct block)) : errno;
}

void wal_index_close(struct wal_index *w)
{
    if (w->map != NULL) {
        munmap(w->map, MAP_BYTES);
    }
    if (w->fd > 0) {
        close(w->fd);
    }
}

/* ---- the header ---- */

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "see WAL_MAGIC");

static void add_to_sum(uint32_t sum[2], const void *bytes, size_t n)
{
    uint32_t first = sum[0], second = sum[1], words[2];

    for (size_t i = 0; i < n; i += sizeof words) {
        memcpy(words, (const uint8_t *)bytes + i, sizeof words);
        first += words[0] + second;
        second += words[1] + first;
    }
    sum[0] = first;
    sum[1] = second;
}

static struct header with_sum(struct header h)
{
    h.sum[0] = h.sum[1] = 0;
    add_to_sum(h.sum, &h, offsetof(struct header, sum));
    return h;
}

static void store_header(struct wal_index *w, struct header h)
{
    atomic_thread_fence(memory_order_seq_cst);
    top_of(w)->copies[1] = h;
    atomic_thread_fence(memory_order_seq_cst);
    top_of(w)->copies[0] = h;
    atomic_thread_fence(memory_order_seq_cst);
}

static void change_header(struct wal_index *w, struct header h)
{
    h.changes++; /* makes every connection empty its cache */
    store_header(w, with_sum(h));
}

static void forget_checkpoint(struct wal_index *w)
{
    struct top *top = top_of(w);

    top->checkpointed = top->attempted = top->marks[1] = 0;
    for (int i = 2; i < MARKS; i++) {
        top->marks[i] = MARK_UNUSED;
    }
}

void wal_index_reset(struct wal_index *w, uint32_t page_size, uint32_t n_pages)
{
    forget_checkpoint(w);
    change_header(w, (struct header){.format = FORMAT,
                         .changes = top_of(w)->copies[0].changes,
                         .salt = {top_of(w)->copies[0].salt[0] + 1},
                         .is_initialized = 1,
                         .page_size = (uint16_t)(page_size == PAGE_SIZE_MAX ? 1 : page_size),
                         .n_pages = n_pages});
}

void wal_index_bar(struct wal_index *w)
{
    struct header h = top_of(w)->copies[0];

    h.format = 0;
    change_header(w, h);
}

void wal_index_tear(struct wal_index *w)
{
    top_of(w)->copies[1].changes++;
}

void wal_index_set_torn(struct wal_index *w, bool is_torn)
{
    __atomic_store_n(&top_of(w)->copies[1].unused, is_torn, __ATOMIC_SEQ_CST);
}

uint32_t wal_index_frames(const struct wal_index *w)
{
    atomic_thread_fence(memory_order_seq_cst);
    return top_of(w)->copies[0].frames;
}

uint32_t wal_index_changes(const struct wal_index *w)
{
    atomic_thread_fence(memory_order_seq_cst);
    return top_of(w)->copies[0].changes;
}

uint32_t wal_index_checkpointed(const struct wal_index *w)
{
    return top_of(w)->checkpointed;
}

bool wal_index_is_locked(const struct wal_index *w)
{
    return byte_lock_conflicts(w->fd, F_RDLCK, WAL_LOCK_WRITE, 1);
}

/* Takes SQLite's write lock in the index without waiting, and repairs what a writer that died has left half changed. */
bool wal_index_lock(struct wal_index *w)
{
    struct top *top = top_of(w);
    struct header second;

    if (!byte_lock(w->fd, F_WRLCK, WAL_LOCK_WRITE, 1)) {
        return false;
    }

    /* The copies differ if a writer died between them, or after wal_index_tear. The second one is newer, and counts if
     * its checksum is right. */
    second = with_sum(top->copies[1]);
    if (memcmp(&top->copies[0], &top->copies[1], sizeof second) != 0) {
        store_header(w, memcmp(&second, &top->copies[1], sizeof second) == 0 ? second : top->copies[0]);
    }
    if (top->checkpointed > top->copies[0].frames) { /* it died during a restart */
        top->checkpointed = top->attempted = 0;
    }
    return true;
}

void wal_index_unlock(struct wal_index *w)
{
    byte_lock(w->fd, F_UNLCK, WAL_LOCK_WRITE, 1);
}

/* ---- frames ---- */

/* Enters a frame into the index's hash table, as SQLite's walIndexAppend does. Returns false if there is no room. */
static bool add_frame(struct wal_index *w, uint32_t frame, uint32_t pgno)
{
    /* The index's header takes the place of the first TOP_FRAMES page numbers of block 0. */
    uint32_t number = (frame - 1 + TOP_FRAMES) / BLOCK_FRAMES, at = (frame - 1 + TOP_FRAMES) % BLOCK_FRAMES;
    uint32_t position = at + 1 - (number == 0 ? TOP_FRAMES : 0), slot = pgno * HASH_FACTOR % BLOCK_SLOTS;
    struct block *block = (struct block *)(void *)w->map + number;

    if (allocate(w, ((uint64_t)number + 1) * sizeof *block) != 0) {
        return false;
    }
    if (position == 1 || block->pgnos[at] != 0) { /* left from before a restart, or by a writer that died */
        for (uint32_t i = 0; i < BLOCK_SLOTS; i++) {
            if (atomic_load_explicit(&block->slots[i], memory_order_relaxed) >= position) {
                atomic_store_explicit(&block->slots[i], 0, memory_order_relaxed);
            }
        }
        memset(block->pgnos + at, 0, (BLOCK_FRAMES - at) * sizeof block->pgnos[0]);
    }
    for (uint32_t tries = 0; block->slots[slot] != 0; slot = (slot + 1) % BLOCK_SLOTS) {
        if (++tries == BLOCK_SLOTS) {
            return false; /* the program has overwritten the index */
        }
    }

    /* The slot is set last, because readers search the table meanwhile. */
    block->pgnos[at] = pgno;
    block->slots[slot] = (uint16_t)position;
    return true;
}

/* Prepares to append frames after the last committed one, with the running checksum from which theirs continue. */
int wal_append_begin(struct wal_index *w, struct wal_append *a, int fd, uint32_t page_size)
{
    const struct header *h = &top_of(w)->copies[0];
    uint8_t header[WAL_HEADER_BYTES] = {0};

    *a = (struct wal_append){.fd = fd, .page_size = page_size, .frame = h->frames};
    if (a->frame != 0) {
        off_t end = (off_t)(wal_frame_offset(page_size, a->frame) + WAL_FRAME_HEADER_BYTES + page_size);

        memcpy(a->sum, h->frame_sum, sizeof a->sum);
        return end <= lseek(fd, 0, SEEK_END) ? 0 : EIO; /* the program may have overwritten the index */
    }

    /* The WAL is empty, so it gets a new header, from whose checksum those of the frames continue. */
    put_be32(header, WAL_MAGIC);
    put_be32(header + AT_WAL_FORMAT, FORMAT);
    put_be32(header + AT_WAL_PAGE_SIZE, page_size);
    memcpy(header + AT_WAL_SALT, h->salt, sizeof h->salt);
    add_to_sum(a->sum, header, AT_WAL_SUM);
    put_be32(header + AT_WAL_SUM, a->sum[0]);
    put_be32(header + AT_WAL_SUM + sizeof a->sum[0], a->sum[1]);
    return write_whole(fd, header, sizeof header, 0);
}

/* Gives a page its frame header and checksum, enters it into the index, and writes it to the WAL. */
int wal_append_frame(struct wal_index *w, struct wal_append *a, uint8_t *frame, uint32_t pgno, uint32_t n_pages)
{
    struct header h = top_of(w)->copies[0];
    int error;

    put_be32(frame, pgno);
    put_be32(frame + AT_FRAME_PAGES, n_pages);
    memcpy(frame + AT_FRAME_SALT, h.salt, sizeof h.salt);
    add_to_sum(a->sum, frame, AT_FRAME_SALT);
    add_to_sum(a->sum, frame + WAL_FRAME_HEADER_BYTES, a->page_size);
    put_be32(frame + AT_FRAME_SUM, a->sum[0]);
    put_be32(frame + AT_FRAME_SUM + sizeof a->sum[0], a->sum[1]);
    if (!add_frame(w, ++a->frame, pgno)) {
        return ENOMEM;
    }
    error = write_whole(a->fd, frame, WAL_FRAME_HEADER_BYTES + a->page_size, wal_frame_offset(a->page_size, a->frame));

    /* Readers see the frames only once the index's header counts them, which the commit frame brings about. */
    if (error == 0 && n_pages != 0) {
        h.frames = a->frame;
        h.n_pages = n_pages;
        memcpy(h.frame_sum, a->sum, sizeof a->sum);
        change_header(w, h);
    }
    return error;
}

/* Does the work of wal_index_restart, which holds the checkpoint lock. */
static bool restart(struct wal_index *w)
{
    struct header h = top_of(w)->copies[0];

    if (wal_index_checkpointed(w) != h.frames || !byte_lock(w->fd, F_WRLCK, WAL_LOCK_READ_1, MARKS - 1)) {
        return false;
    }

    /* A new salt invalidates the old frames that are still in the file. */
    h.frames = 0;
    h.salt[0]++;
    change_header(w, h);
    forget_checkpoint(w);
    byte_lock(w->fd, F_UNLCK, WAL_LOCK_READ_1, MARKS - 1);
    return true;
}

/* Before version 3.51.3, a checkpoint does not notice a restart, and marks the new frames as done without copying them. */
bool wal_index_restart(struct wal_index *w)
{
    bool is_restarted;

    if (wal_index_frames(w) == 0) {
        return true;
    }
    if (wal_index_checkpointed(w) != wal_index_frames(w) || !byte_lock(w->fd, F_WRLCK, WAL_LOCK_CHECKPOINT, 1)) {
        return false;
    }
    is_restarted = restart(w);
    byte_lock(w->fd, F_UNLCK, WAL_LOCK_CHECKPOINT, 1);
    return is_restarted;
}

/* Does the work of wal_index_checkpoint, which holds the checkpoint lock. It follows SQLite's walCheckpoint. */
static bool backfill(struct wal_index *w, bool (*update)(void *ctx), void *ctx)
{
    struct top *top = top_of(w);
    uint32_t frames = wal_index_frames(w);
    bool is_done;

    /* A mark below the last frame may belong to a reader that needs the old pages. If it can be locked, nobody uses it,
     * and it is moved out of the way. */
    for (int i = 1; i < MARKS; i++) {
        if (top->marks[i] < frames) {
            if (!byte_lock(w->fd, F_WRLCK, WAL_LOCK_READ_0 + i, 1)) {
                return false;
            }
            top->marks[i] = i == 1 ? frames : MARK_UNUSED;
            byte_lock(w->fd, F_UNLCK, WAL_LOCK_READ_0 + i, 1);
        }
    }

    /* The readers of mark 0 use only the database file, so there must be none while that changes. */
    if (!byte_lock(w->fd, F_WRLCK, WAL_LOCK_READ_0, 1)) {
        return false;
    }
    top->attempted = frames;
    is_done = update(ctx);
    if (is_done) {
        top->checkpointed = frames;
    }
    byte_lock(w->fd, F_UNLCK, WAL_LOCK_READ_0, 1);
    return is_done;
}

bool wal_index_checkpoint(struct wal_index *w, bool (*update)(void *ctx), void *ctx)
{
    bool is_done;

    if (!byte_lock(w->fd, F_WRLCK, WAL_LOCK_CHECKPOINT, 1)) {
        return false;
    }
    is_done = backfill(w, update, ctx);
    byte_lock(w->fd, F_UNLCK, WAL_LOCK_CHECKPOINT, 1);
    return is_done;
}
