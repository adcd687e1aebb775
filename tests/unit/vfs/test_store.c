/* store: snapshots, speculative versions, folding.
 *
 * A page's content is the number of the version that wrote it, all over; which versions write which pages is a
 * function of both, so that what any snapshot has to see can be computed. Page 1 is written by every version. */
#undef NDEBUG
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "vfs/disk/ahead.h"
#include "vfs/store/mirror.h"
#include "vfs/store/store_impl.h"
#include "vfs/util/clock.h"
#include "vfs/util/wall_clock.h"

#define PAGE 512
#define PAGES 48
#define VERSIONS 2000 /* at least */
#if defined(__SANITIZE_THREAD__)
#define SNAPSHOTS 1000
#else
#define SNAPSHOTS 30000 /* to be looked through meanwhile, at least */
#endif
#define READERS 5 /* the last two attached, as another process is */
#define ATTACHED 3

static char path[64];
static struct store *store;
static _Atomic uint64_t base[PAGES + 1][PAGE / 8]; /* what app.db would be */
static _Atomic bool over;
static _Atomic int n_checked; /* snapshots that readers have looked through */
static _Thread_local struct ahead scan;
static _Thread_local int n_base_reads;

static int read_base(void *ctx, void *buf, uint32_t n, uint64_t offset)
{
    uint64_t *out = buf;

    (void)ctx;
    n_base_reads++;
    for (uint32_t i = 0; i < n / 8; i++) {
        uint64_t at = offset / 8 + i;
        uint64_t pgno = at / (PAGE / 8) + 1;

        out[i] = pgno <= PAGES ? atomic_load_explicit(&base[pgno][at % (PAGE / 8)], memory_order_relaxed) : 0;
    }
    return 0;
}

/* As a connection of the host does. */
static int read_base_ahead(void *ctx, void *buf, uint32_t n, uint64_t offset)
{
    return ahead_read(&scan, store, read_base, ctx, (uint32_t)(offset / PAGE) + 1, n, buf);
}

static struct vid id_of(uint64_t version)
{
    struct vid id = {{1}};

    memcpy(id.b + 1, &version, sizeof version);
    return id;
}

static bool writes(uint64_t version, uint32_t pgno)
{
    return pgno == 1 || (version * 2654435761u + pgno * 40503u) % 7 == 0;
}

static uint64_t expected(uint64_t version, uint32_t pgno)
{
    while (version > 0 && !writes(version, pgno)) {
        version--;
    }
    return version;
}

static int set_up(void **state)
{
    struct vid first = id_of(0);
    struct err e;

    (void)state;
    strcpy(path, "/tmp/dust-test-store-XXXXXX");
    close(mkstemp(path));
    memset((void *)base, 0, sizeof base);
    over = false;
    n_checked = 0;
    return store_open(&store, path, &e) == DUST_OK && store_format(store, PAGE, &first, 0, PAGES, &e) == DUST_OK ? 0
                                                                                                                : -1;
}

static int tear_down(void **state)
{
    (void)state;
    ahead_deinit(&scan);
    store_close(store);
    unlink(path);
    return 0;
}

static struct version *stage(uint64_t version)
{
    struct vid id = id_of(version), parent = id_of(version - 1);
    uint32_t nodes[PAGES], n = 0;
    uint64_t page[PAGE / 8];
    struct version copy, *v;
    struct err e;

    for (int i = 0; i < PAGE / 8; i++) {
        page[i] = version;
    }
    for (uint32_t pgno = 1; pgno <= PAGES; pgno++) {
        if (writes(version, pgno)) {
            assert_int_equal(store_frame_new(store, pgno, &nodes[n], &e), DUST_OK);
            store_frame_write(store, nodes[n++], 0, page, PAGE);
        }
    }
    assert_int_equal(store_stage(store, &id, &parent, PAGES, nodes, n, NULL, &copy, &e), DUST_OK);
    for (v = store_oldest_speculative(store); v->seq != copy.seq; v = v->next) {
    }
    return v;
}

static uint64_t read_page_of(struct store *of, struct snap *snap, uint32_t pgno)
{
    uint64_t page[PAGE / 8];

    assert_int_equal(
        store_read(of, snap, pgno, 0, PAGE, page, of == store ? read_base_ahead : read_base, NULL), DUST_OK);
    for (int i = 1; i < PAGE / 8; i++) {
        assert_int_equal(page[i], page[0]);
    }
    return page[0];
}

static uint64_t read_page(struct snap *snap, uint32_t pgno)
{
    return read_page_of(store, snap, pgno);
}

static void check_snapshot_of(struct store *of, struct snap *snap)
{
    uint64_t version = read_page_of(of, snap, 1);

    for (uint32_t pgno = 2; pgno <= PAGES; pgno++) {
        assert_int_equal(read_page_of(of, snap, pgno), expected(version, pgno));
    }
}

static void check_snapshot(struct snap *snap)
{
    check_snapshot_of(store, snap);
}

static void fold(void)
{
    struct fold f;
    struct err e;

    assert_int_equal(store_fold_begin(store, &f, &e), DUST_OK);
    assert_int_equal(store_fold_keep(store, &f, read_base, NULL, &e), DUST_OK);
    for (uint32_t i = 0; i < f.n; i++) {
        const uint64_t *page = (const uint64_t *)(const void *)store_frame(store, f.pages[i].node);

        for (int k = 0; k < PAGE / 8; k++) {
            atomic_store_explicit(&base[f.pages[i].pgno][k], page[k], memory_order_relaxed);
        }
    }
    store_fold_end(store, &f, DUST_OK);
}

static void *reader(void *arg)
{
    int number = *(int *)arg;
    bool slow = number == 0 || number == ATTACHED;
    struct store *mine = NULL;
    struct head_info told;
    struct snap snap;
    uint32_t slot;
    uint64_t last = 0;

    if (number < ATTACHED) {
        mine = store_ref(store);
    } else {
        assert_int_equal(store_attach(&mine, path, (uint32_t)number, NULL), DUST_OK);
    }
    assert_int_equal(store_slot_take(mine, &slot, NULL), DUST_OK);
    while (!over) {
        store_pin(mine, slot, &snap);
        store_agreed(mine, &told);
        assert_true(told.seq >= snap.seq && told.n_pages == PAGES && snap.n_pages == PAGES);
        for (int i = 0; i < (slow ? 50 : 1); i++) {
            uint64_t version = read_page_of(mine, &snap, 1);

            assert_true(version >= last); /* monotonic, and the same within a snapshot */
            assert_true(i == 0 || version == last);
            last = version;
            check_snapshot_of(mine, &snap);
        }
        n_checked++;
        store_unpin(mine, &snap);
    }
    ahead_deinit(&scan);
    store_slot_give(mine, slot);
    store_close(mine);
    return NULL;
}

static void readers_see_their_version(void **state)
{
    static int numbers[READERS] = {0, 1, 2, 3, 4};
    pthread_t threads[READERS];
    struct store_stats st;
    struct snap old;
    uint32_t slot;

    (void)state;
    store_publish(store, stage(1), 1);
    assert_int_equal(store_slot_take(store, &slot, NULL), DUST_OK);
    store_pin(store, slot, &old); /* held through everything that follows */
    for (int i = 0; i < READERS; i++) {
        pthread_create(&threads[i], NULL, reader, &numbers[i]);
    }
    for (uint64_t v = 2; v <= VERSIONS || n_checked < SNAPSHOTS; v++) {
        store_publish(store, stage(v), v);
        if (v % 11 == 0) {
            fold();
        }
    }
    over = true;
    for (int i = 0; i < READERS; i++) {
        pthread_join(threads[i], NULL);
    }
    assert_int_equal(read_page(&old, 1), 1);
    check_snapshot(&old);
    store_unpin(store, &old);
    store_slot_give(store, slot);
    fold();
    store_stats(store, &st);
    assert_int_equal(st.frames_used, 0); /* all is in the base, and nobody needs anything older */
    assert_int_equal(st.versions, 0);
}

/* While a checkpoint writes app.db, a new version must not take away what a reader has been left instead. */
static void a_version_comes_in_the_middle_of_a_checkpoint(void **state)
{
    struct snap old, older;
    struct fold f;
    uint32_t slot[2];
    struct err e;

    (void)state;
    assert_int_equal(store_slot_take(store, &slot[0], NULL), DUST_OK);
    assert_int_equal(store_slot_take(store, &slot[1], NULL), DUST_OK);
    store_publish(store, stage(1), 1);
    store_pin(store, slot[1], &older);
    store_publish(store, stage(2), 2);
    fold(); /* page 1 stays in the store, for `older` has need of what was before it */
    store_pin(store, slot[0], &old);
    store_publish(store, stage(3), 3);
    assert_int_equal(store_fold_begin(store, &f, &e), DUST_OK);
    assert_int_equal(store_fold_keep(store, &f, read_base, NULL, &e), DUST_OK);
    check_snapshot(&older);
    store_unpin(store, &older);
    store_publish(store, stage(4), 4);
    for (uint32_t i = 0; i < f.n; i++) {
        const uint64_t *page = (const uint64_t *)(const void *)store_frame(store, f.pages[i].node);

        for (int k = 0; k < PAGE / 8; k++) {
            atomic_store_explicit(&base[f.pages[i].pgno][k], page[k], memory_order_relaxed);
        }
        assert_int_equal(read_page(&old, 1), 2);
        check_snapshot(&old);
    }
    store_fold_end(store, &f, DUST_OK);
    check_snapshot(&old);
    store_unpin(store, &old);
    store_slot_give(store, slot[0]);
    store_slot_give(store, slot[1]);
}

static void a_reader_of_app_db_in_the_middle_of_a_checkpoint(void **state)
{
    struct snap old;
    struct fold f;
    uint32_t slot;
    struct err e;

    (void)state;
    assert_int_equal(store_slot_take(store, &slot, NULL), DUST_OK);
    store_publish(store, stage(1), 1);
    fold();
    store_pin(store, slot, &old); /* all that it reads is in app.db */
    store_publish(store, stage(2), 2);
    assert_int_equal(store_fold_begin(store, &f, &e), DUST_OK);
    assert_int_equal(store_fold_keep(store, &f, read_base, NULL, &e), DUST_OK);
    store_publish(store, stage(3), 3);
    for (uint32_t i = 0; i < f.n; i++) {
        const uint64_t *page = (const uint64_t *)(const void *)store_frame(store, f.pages[i].node);

        for (int k = 0; k < PAGE / 8; k++) {
            atomic_store_explicit(&base[f.pages[i].pgno][k], page[k], memory_order_relaxed);
        }
        assert_int_equal(read_page(&old, 1), 1);
        check_snapshot(&old);
    }
    store_fold_end(store, &f, DUST_OK);
    check_snapshot(&old);
    store_unpin(store, &old);
    store_slot_give(store, slot);
}

static void *end_fold(void *arg)
{
    store_fold_end(store, arg, DUST_OK);
    return NULL;
}

/* Until it is noted which pages app.db has, what they are in must not become another version's. */
static void the_end_of_a_checkpoint_holds_what_it_has_written(void **state)
{
    uint64_t until;
    pthread_t thread;
    struct fold f;
    struct err e;

    (void)state;
    store_publish(store, stage(1), 1);
    assert_int_equal(store_fold_begin(store, &f, &e), DUST_OK);
    assert_int_equal(store_fold_keep(store, &f, read_base, NULL, &e), DUST_OK);
    pthread_mutex_lock(&store->mutex); /* as whoever publishes */
    assert_int_equal(pthread_create(&thread, NULL, end_fold, &f), 0);
    for (until = clock_ms() + 50; clock_ms() < until;) {
        assert_true(atomic_load(&store->slots[f.slot].seq) == f.snap.seq && f.snap.seq != 0);
    }
    pthread_mutex_unlock(&store->mutex);
    pthread_join(thread, NULL);
}

/* What has become void is noted by the low half of its number, and 0 is none. */
static void numbers_of_more_than_32_bits(void **state)
{
    struct snap snap;
    uint32_t slot;

    (void)state;
    assert_int_equal(store_slot_take(store, &slot, NULL), DUST_OK);
    store->next_seq = (1ull << 32) - 1;
    for (uint64_t v = 1; v < 4; v++) {
        store_publish(store, stage(v), v);
        store_pin(store, slot, &snap);
        assert_false(store_snap_void(store, &snap));
        check_snapshot(&snap);
        store_unpin(store, &snap);
    }
    store_slot_give(store, slot);
}

static void a_scan_reads_app_db_ahead(void **state)
{
    struct snap snap;
    uint64_t there;
    uint32_t slot;

    (void)state;
    assert_int_equal(store_slot_take(store, &slot, NULL), DUST_OK);
    store_publish(store, stage(1), 1);
    fold();
    store_pin(store, slot, &snap);
    n_base_reads = 0;
    check_snapshot(&snap);
    assert_in_range(n_base_reads, 3, PAGES / 4);
    assert_int_equal(read_page(&snap, PAGES - 1), expected(1, PAGES - 1)); /* it has that one */
    store_unpin(store, &snap);
    for (uint64_t v = 2; !writes(v - 1, PAGES - 1); v++) {
        store_publish(store, stage(v), v);
    }
    fold();
    store_pin(store, slot, &snap);
    there = read_page(&snap, PAGES - 1);
    assert_int_equal(there, expected(read_page(&snap, 1), PAGES - 1));
    check_snapshot(&snap);
    store_unpin(store, &snap);
    store_slot_give(store, slot);
}

static void a_void_version_takes_its_readers_along(void **state)
{
    struct snap ahead, agreed;
    uint32_t slot[2];
    uint64_t page[PAGE / 8];
    struct version *v;
    struct vid head = id_of(1), found;

    (void)state;
    store_publish(store, stage(1), 1);
    v = stage(2);
    stage(3);
    assert_int_equal(store_slot_take(store, &slot[0], NULL), DUST_OK);
    assert_int_equal(store_slot_take(store, &slot[1], NULL), DUST_OK);
    store_pin_head(store, slot[0], &ahead);
    store_pin(store, slot[1], &agreed);
    assert_int_equal(read_page(&ahead, 1), 3);
    assert_int_equal(read_page(&agreed, 1), 1);
    assert_int_equal(store_wait_agreed(store, ahead.seq, 1), DUST_BUSY);
    v = store_void(store, v);
    assert_int_equal(v->state, VERSION_VOID);
    version_free(v->next);
    version_free(v);
    assert_int_equal(store_read(store, &ahead, 1, 0, PAGE, page, read_base, NULL), DUST_VOID);
    assert_int_equal(store_wait_agreed(store, ahead.seq, 1000), DUST_VOID);
    assert_int_equal(read_page(&agreed, 1), 1);
    store_unpin(store, &ahead);
    store_pin_head(store, slot[0], &ahead);
    assert_int_equal(read_page(&ahead, 1), 1);
    assert_true(store_id_of(store, ahead.seq, &found) && vid_equal(&found, &head));
    store_unpin(store, &ahead);
    store_unpin(store, &agreed);
    check_snapshot((store_pin(store, slot[0], &agreed), &agreed));
    store_unpin(store, &agreed);
}

static void a_void_version_stays_void(void **state)
{
    struct vid id = id_of(7), parent = id_of(0);
    struct version *v, *voided;
    struct snap ahead;
    uint32_t slot, node;
    struct err e;

    (void)state;
    assert_int_equal(store_slot_take(store, &slot, NULL), DUST_OK);
    v = stage(1);
    store_pin_head(store, slot, &ahead);
    assert_false(store_snap_void(store, &ahead));
    assert_int_equal(store_frame_new(store, 1, &node, &e), DUST_OK);
    assert_int_equal(store_agree(store, &id, &parent, PAGES, &node, 1, 1, &voided, &e), DUST_OK);
    assert_ptr_equal(voided, v);
    version_free(v);
    fold(); /* app.db is at a newer version now */
    assert_true(store_snap_void(store, &ahead));
    store_unpin(store, &ahead);
    store_pin_head(store, slot, &ahead);
    assert_false(store_snap_void(store, &ahead));
    store_unpin(store, &ahead);
    store_slot_give(store, slot);
}

/* What the cluster agreed on was sent by another host, and then staged here, with another one on top. */
static void agreed_is_staged(void **state)
{
    struct version *v = stage(1), *above = stage(2), *voided;
    struct vid id = v->id, parent = id_of(0);
    struct head_info head, agreed;
    uint32_t node;
    struct err e;

    (void)state;
    assert_int_equal(store_frame_new(store, 1, &node, &e), DUST_OK);
    assert_int_equal(store_agree(store, &id, &parent, PAGES, &node, 1, 4, &voided, &e), DUST_EXISTS);
    assert_null(voided);
    store_frame_free(store, &node, 1);
    store_agreed(store, &agreed);
    assert_true(vid_equal(&agreed.id, &id) && agreed.index == 4);
    store_head(store, &head);
    assert_int_equal(head.seq, above->seq);
    assert_ptr_equal(store_oldest_speculative(store), above);
    store_publish(store, above, 5);
}

static void only_on_the_head(void **state)
{
    struct vid id = id_of(9), wrong = id_of(8), parent = id_of(0);
    struct head_info head, agreed;
    struct version copy, *voided;
    uint32_t node;
    struct err e;

    (void)state;
    assert_int_equal(store_frame_new(store, 1, &node, &e), DUST_OK);
    assert_int_equal(store_stage(store, &id, &wrong, PAGES, &node, 1, NULL, &copy, &e), DUST_STALE);
    store_frame_free(store, &node, 1);
    stage(1);
    /* What the cluster agreed on replaces what was staged here. */
    assert_int_equal(store_frame_new(store, 1, &node, &e), DUST_OK);
    assert_int_equal(store_agree(store, &id, &parent, PAGES, &node, 1, 4, &voided, &e), DUST_OK);
    assert_non_null(voided);
    assert_null(voided->next);
    version_free(voided);
    store_head(store, &head);
    store_agreed(store, &agreed);
    assert_true(head.seq == agreed.seq && vid_equal(&head.id, &id));
    assert_int_equal(store_applied(store), 4);
}

/* Another process's store: what is read there, what is told, and whose slots are whose. */
static void attached(void **state)
{
    struct vid id = id_of(2), found;
    struct store *other;
    struct head_info head, agreed;
    struct snap snap, ahead;
    uint32_t slot[2], node;
    uint64_t oldest;
    struct err e;

    (void)state;
    store_publish(store, stage(1), 1);
    assert_int_equal(store_attach(&other, path, 7, &e), DUST_OK);
    assert_int_equal(store_page_size(other), PAGE);
    assert_int_equal(store_slot_take(other, &slot[0], &e), DUST_OK);
    assert_int_equal(store_slot_take(other, &slot[1], &e), DUST_OK);
    store_pin(other, slot[0], &snap);
    stage(2);
    store_pin_head(other, slot[1], &ahead);
    assert_int_equal(read_page_of(other, &snap, 1), 1);
    assert_int_equal(read_page_of(other, &ahead, 1), 2);
    store_head(other, &head);
    store_agreed(other, &agreed);
    assert_true(head.seq == ahead.seq && vid_equal(&head.id, &id) && agreed.seq == snap.seq && agreed.index == 1);
    assert_true(store_id_of(other, ahead.seq, &found) && vid_equal(&found, &id));
    assert_int_equal(store_applied(other), 1);
    /* its own transaction's pages are its own memory */
    assert_int_equal(store_frame_new(other, 3, &node, &e), DUST_OK);
    store_frame_write(other, node, 8, "12345678", 8);
    assert_memory_equal(store_frame(other, node) + 8, "12345678", 8);
    store_frame_free(other, &node, 1);
    /* many new nodes are found, though they were not there when it was mapped */
    for (uint64_t v = 3; v < 300; v++) {
        stage(v);
    }
    store_unpin(other, &ahead);
    store_pin_head(other, slot[1], &ahead);
    check_snapshot_of(other, &ahead);
    assert_true(store_slot_is(store, slot[0], 7) && !store_slot_is(store, slot[0], 8));
    assert_int_equal(store_held_by(store, 7, &oldest), 2);
    assert_int_equal(oldest, snap.seq);
    /* it is gone without a word */
    assert_int_equal(store_free_slots(store, 7), 2);
    assert_int_equal(store_held_by(store, 0, &oldest), 0);
    store_close(other);
}

/* Where a process may not have as many addresses as the store is long (ulimit -v), it reads the rest from the file. */
static void attached_with_little_room(void **state)
{
    struct store *other;
    struct snap old, snap;
    uint32_t slot[2];
    struct err e;

    (void)state;
    assert_int_equal(store_attach(&other, path, 7, &e), DUST_OK);
    other->region.reserve = other->chunks_at + other->chunk_size;
    assert_int_equal(store_slot_take(other, &slot[0], &e), DUST_OK);
    assert_int_equal(store_slot_take(other, &slot[1], &e), DUST_OK);
    store_publish(store, stage(1), 1);
    store_pin(other, slot[0], &old);
    for (uint64_t v = 2; v < 300; v++) { /* all are kept: they are not agreed */
        stage(v);
    }
    store_pin_head(other, slot[1], &snap);
    assert_true(n_chunks(store) > 2);
    assert_int_equal(snap.n_pages, PAGES);
    assert_int_equal(read_page_of(other, &old, 1), 1);
    assert_int_equal(read_page_of(other, &snap, 1), 299);
    check_snapshot_of(other, &old);
    check_snapshot_of(other, &snap);
    assert_int_equal(n_chunks(other), 1);
    store_close(other);
}

/* … and most of what it may have is left to the program. */
static void most_addresses_are_left(void **state)
{
    int status;
    pid_t child;

    (void)state;
#if defined(__SANITIZE_THREAD__) || defined(__SANITIZE_ADDRESS__) /* they need far more themselves */
    skip();
#endif
    child = fork();
    if (child == 0) {
        struct rlimit most = {0};
        struct store *other, *mine;
        char line[200], new_path[sizeof path + 4];
        FILE *f = fopen("/proc/self/statm", "re");

        snprintf(new_path, sizeof new_path, "%s.new", path);
        most.rlim_cur = most.rlim_max =
            f != NULL && fgets(line, sizeof line, f) != NULL ? strtoul(line, NULL, 10) * (rlim_t)getpagesize() + ((rlim_t)1100 << 20) : 0;
        if (setrlimit(RLIMIT_AS, &most) != 0 || store_attach(&other, path, 7, NULL) != DUST_OK ||
            store_open(&mine, new_path, NULL) != DUST_OK) {
            _exit(1);
        }
        store_close(mine);
        _exit(mmap(NULL, (size_t)700 << 20, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) != MAP_FAILED ? 0 : 2);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
}

/* A slot that waits for a version of the host's gets it, unless it is used for something else by then. */
static void a_slot_that_is_offered(void **state)
{
    struct store *other;
    struct snap snap;
    uint32_t slot;
    uint64_t offer, oldest;
    struct err e;

    (void)state;
    store_publish(store, stage(1), 1);
    assert_int_equal(store_attach(&other, path, 7, &e), DUST_OK);
    assert_int_equal(store_slot_take(store, &slot, &e), DUST_OK);
    store_pin(store, slot, &snap);
    assert_int_equal(store_held_by(other, 0, &oldest), 0); /* with the host its own are gone */
    store_unpin(store, &snap);
    assert_int_equal(store_slot_take(other, &slot, &e), DUST_OK);
    offer = store_offer(other, slot);
    version_free(store_void(store, stage(2)));
    store_pin_offered(store, slot, offer, 2);
    assert_int_equal(store_held_by(store, 7, &oldest), 1);
    assert_int_equal(oldest, 2);
    snap = (struct snap){.seq = 2, .slot = slot};
    assert_false(store_snap_void(other, &snap));
    store_unpin(other, &snap);
    offer = store_offer(other, slot);
    store_pin(other, slot, &snap);
    store_pin_offered(store, slot, offer, 1);
    store_pin_offered(store, slot, snap.seq, 1);
    assert_int_equal(store_held_by(store, 7, &oldest), 1);
    assert_int_equal(oldest, snap.seq);
    store_close(other);
}

/* A new store of that name takes nothing away from whoever has the old one mapped. */
static void a_new_host(void **state)
{
    struct vid first = id_of(0);
    struct store *other, *fresh;
    struct snap snap;
    uint32_t slot;
    uint64_t page[PAGE / 8];
    struct err e;

    (void)state;
    store_publish(store, stage(1), 1);
    assert_int_equal(store_attach(&other, path, 7, &e), DUST_OK);
    assert_int_equal(store_slot_take(other, &slot, &e), DUST_OK);
    store_pin(other, slot, &snap);
    assert_int_equal(store_open(&fresh, path, &e), DUST_OK);
    check_snapshot_of(other, &snap);
    assert_int_equal(store_format(fresh, PAGE, &first, 0, PAGES, &e), DUST_OK);
    check_snapshot_of(other, &snap);
    assert_int_equal(store_state(other), STORE_LIVE);
    store_close(store); /* the old host ends */
    assert_int_equal(store_state(other), STORE_CLOSED);
    assert_int_equal(store_read(other, &snap, 1, 0, PAGE, page, read_base, NULL), DUST_CLOSED);
    store_close(other);
    store = fresh;
}

/* A host that died in the middle of a change: what stands still is as large as ever. */
static void a_host_that_died_at_work(void **state)
{
    struct store *other;
    struct snap snap;
    uint32_t slot;
    struct err e;

    (void)state;
    store_publish(store, stage(1), 1);
    assert_int_equal(store_attach(&other, path, 7, &e), DUST_OK);
    assert_int_equal(store_slot_take(other, &slot, &e), DUST_OK);
    gen_open(store);
    store_set_state(other, STORE_SUPERSEDED);
    store_pin_head(other, slot, &snap);
    assert_int_equal(snap.n_pages, PAGES);
    check_snapshot_of(other, &snap);
    store_close(other);
}

/* … and one that was stopped there: who reads does not wait until it goes on. */
static void a_host_that_was_stopped_at_work(void **state)
{
    struct store *other;
    struct snap snap;
    uint32_t slot;
    struct err e;

    (void)state;
    store_publish(store, stage(1), 1);
    assert_int_equal(store_attach(&other, path, 7, &e), DUST_OK);
    assert_int_equal(store_slot_take(other, &slot, &e), DUST_OK);
    gen_open(store);
    alarm(60); /* for one that waits for ever */
    store_pin(other, slot, &snap);
    assert_int_equal(snap.n_pages, PAGES);
    assert_int_equal(read_page_of(other, &snap, 1), 1);
    alarm(0);
    gen_close(store);
    check_snapshot_of(other, &snap);
    store_close(other);
}

/* … is superseded by whoever hosts the member next, though that one never saw it. */
static void a_host_from_elsewhere(void **state)
{
    struct vid first = id_of(0), next = id_of(1), later = id_of(2);
    struct store *other, *fresh;
    char new_path[sizeof path + 4];
    struct fold f;
    struct err e;

    (void)state;
    snprintf(new_path, sizeof new_path, "%s.new", path);
    assert_int_equal(store_attach(&other, path, 7, &e), DUST_OK);
    store_publish(store, stage(1), 1);
    assert_true(store_stands_on(other, &first) && !store_stands_on(other, &next));
    assert_int_equal(store_fold_begin(store, &f, &e), DUST_OK);
    assert_false(store_stands_on(other, &next)); /* what it takes from app.db is not kept yet */
    assert_int_equal(store_fold_keep(store, &f, read_base, NULL, &e), DUST_OK); /* it dies while it writes app.db */
    stage(2);
    assert_int_equal(store_open(&fresh, new_path, &e), DUST_OK);
    assert_int_equal(store_state(other), STORE_LIVE);
    assert_int_equal(store_take_name(fresh, path, &e), DUST_OK);
    assert_int_equal(store_state(other), STORE_SUPERSEDED);
    assert_true(store_stands_on(other, &first) && store_stands_on(other, &next) && !store_stands_on(other, &later));
    store_fold_end(store, &f, DUST_BUSY);
    assert_false(store_stands_on(other, &next));
    store_close(other);
    assert_int_equal(access(new_path, F_OK), -1);
    store_close(store);
    store = fresh;
}

/* It is stopped at any moment while it says where things stand: that is known all the same. */
static void a_host_that_stands_still(void **state)
{
    struct head_info agreed;
    struct store *other;
    struct err e;
    pid_t host;

    (void)state;
    assert_int_equal(store_attach(&other, path, 7, &e), DUST_OK);
    store_publish(store, stage(1), 1);
    host = fork();
    if (host == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        for (;;) {
            store_tell(store);
        }
    }
    alarm(60); /* for one that waits for ever */
    for (int i = 0; i < 50; i++) {
        uint32_t gen = atomic_load(&store->head->told_gen);

        while (atomic_load(&store->head->told_gen) - gen < 10) {
            sched_yield();
        }
        kill(host, SIGSTOP);
        assert_int_equal(waitpid(host, NULL, WUNTRACED), host);
        store_agreed(other, &agreed);
        assert_int_equal(agreed.index, 1);
        kill(host, SIGCONT);
    }
    alarm(0);
    kill(host, SIGKILL);
    assert_int_equal(waitpid(host, NULL, 0), host);
    store_close(other);
}

/* However many connections there are, app.db is brought up to date. */
static void the_next_reader_in_a_mirrors_slot_is_none(void **state)
{
    struct snap snap;
    uint32_t slot;

    (void)state;
    for (int i = 0; i < 2; i++) {
        assert_int_equal(store_slot_take(store, &slot, NULL), DUST_OK);
        store_pin(store, slot, &snap);
        assert_true(mirrors_have(store, UINT64_MAX));
        mirror_mark(store, &snap, true);
        assert_false(mirrors_have(store, UINT64_MAX));
        store_unpin(store, &snap);
        store_slot_give(store, slot);
    }
}

static void no_slot_left(void **state)
{
    struct head_info at;
    uint32_t slot;

    (void)state;
    store_publish(store, stage(1), 1);
    while (store_slot_take(store, &slot, NULL) == DUST_OK) {
    }
    fold();
    store_base(store, &at);
    assert_int_equal(at.index, 1);
}

static void not_there_yet(void **state)
{
    struct store *other;
    struct err e;

    (void)state;
    assert_int_equal(store_attach(&other, "/tmp/dust-test-store-nowhere", 7, &e), DUST_AGAIN);
    assert_int_equal(truncate(path, 100), 0);
    assert_int_equal(store_attach(&other, path, 7, &e), DUST_AGAIN);
}

static void the_backlog_has_each_agreed_page_once(void **state)
{
    struct version *v = stage(1);

    (void)state;
    assert_int_equal(store_backlog_bytes(store), 0);
    store_publish(store, v, 1);
    for (uint64_t version = 2; version <= 200; version++) {
        store_publish(store, stage(version), version);
        if (version % 100 == 0) {
            assert_int_equal(store_backlog_bytes(store), PAGES * PAGE);
            fold();
            assert_int_equal(store_backlog_bytes(store), 0);
        }
    }
}

/* There is always a speculative one, as with many writers. */
static void trimming_is_not_put_off_for_long(void **state)
{
    struct store_stats st;

    (void)state;
    stage(1);
    for (uint64_t version = 1; version < 200; version++) {
        stage(version + 1);
        store_publish(store, store_oldest_speculative(store), version);
        store_stats(store, &st);
        assert_in_range(st.frames_used, 1, 2 * PAGES + UNTRIMMED_MAX);
    }
    store_publish(store, store_oldest_speculative(store), 200);
    store_stats(store, &st);
    assert_int_equal(st.frames_used, PAGES);
}

static time_t time_after_applying(uint64_t version, uint64_t commit_us)
{
    struct timespec changed = {0};

    last_change_expect(store, commit_us);
    store_publish(store, stage(version), version);
    last_change_time(store, &changed);
    return changed.tv_sec;
}

static void a_commit_that_is_applied_late_keeps_its_time(void **state)
{
    time_t before = time(NULL) - 1;

    (void)state;
    assert_true(time_after_applying(1, 0) >= before);
    assert_int_equal(time_after_applying(2, UINT64_C(1500000000000000)), 1500000000);
    assert_true(time_after_applying(3, wall_clock_us() - CLOCK_TOLERANCE_US / 2) >= before);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(the_backlog_has_each_agreed_page_once, set_up, tear_down),
        cmocka_unit_test_setup_teardown(trimming_is_not_put_off_for_long, set_up, tear_down),
        cmocka_unit_test_setup_teardown(readers_see_their_version, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_version_comes_in_the_middle_of_a_checkpoint, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_reader_of_app_db_in_the_middle_of_a_checkpoint, set_up, tear_down),
        cmocka_unit_test_setup_teardown(the_end_of_a_checkpoint_holds_what_it_has_written, set_up, tear_down),
        cmocka_unit_test_setup_teardown(numbers_of_more_than_32_bits, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_scan_reads_app_db_ahead, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_void_version_takes_its_readers_along, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_void_version_stays_void, set_up, tear_down),
        cmocka_unit_test_setup_teardown(agreed_is_staged, set_up, tear_down),
        cmocka_unit_test_setup_teardown(only_on_the_head, set_up, tear_down),
        cmocka_unit_test_setup_teardown(attached, set_up, tear_down),
        cmocka_unit_test_setup_teardown(attached_with_little_room, set_up, tear_down),
        cmocka_unit_test_setup_teardown(most_addresses_are_left, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_slot_that_is_offered, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_new_host, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_host_that_died_at_work, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_host_that_was_stopped_at_work, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_host_from_elsewhere, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_host_that_stands_still, set_up, tear_down),
        cmocka_unit_test_setup_teardown(the_next_reader_in_a_mirrors_slot_is_none, set_up, tear_down),
        cmocka_unit_test_setup_teardown(no_slot_left, set_up, tear_down),
        cmocka_unit_test_setup_teardown(not_there_yet, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_commit_that_is_applied_late_keeps_its_time, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
