/* A transaction that is sent here again, after the host before had sent it: it may be agreed on at any moment, by what that
 * one sent. Whoever waits for it has to hear so. And one that was lost on its way to the leader. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <pthread.h>
#include <sched.h>
#include <sodium.h>
#include <stdlib.h>
#include <string.h>

#include "raft/net/messages.h"
#include "raft/node/parts.h"
#include "raft/replication/applier_impl.h"
#include "raft/replication/checkpointer.h"
#include "raft/replication/fsm_impl.h"
#include "raft/replication/io.h"
#include "raft/replication/outcome.h"
#include "raft/replication/proposer_impl.h"
#include "raft/replication/submit_impl.h"
#include "raft/storage/storage.h"
#include "tests/unit/lib/hosted.h"
#include "vfs/db/fence.h"
#include "vfs/ipc/intake.h"
#include "tests/unit/lib/raft_state.h"

static struct hosted_test hosted;
static struct database *db; /* hosted.db */
static struct node *n;
static struct replica *r;
static struct vid first_id = {{7}};

/* To be applied before the next transaction's job is run. */
static const struct sealed *early;

/* Jobs that were run. They are by the thread that posts them, and whatever the loop does otherwise by the test's. */
static _Atomic unsigned posted;

static void apply(const struct sealed *s, unsigned part)
{
    struct raft_buffer buf = {.base = malloc(s->parts[part].len), .len = s->parts[part].len};
    void *result;

    assert_non_null(buf.base);
    memcpy(buf.base, s->parts[part].data, buf.len);
    assert_int_equal(n->fsm->raft_fsm.apply(&n->fsm->raft_fsm, &buf, &result), 0);
    n->raft.last_applied++;
    free(buf.base);
}

static void submit(void *ctx, struct sealed *sealed, const struct version *v, struct commit *commit)
{
    const struct sealed *s = early;

    early = NULL;
    if (s != NULL) {
        apply(s, 0);
    }
    submit_from_sql(ctx, sealed, v, commit);
    atomic_fetch_add(&posted, 1);
}

/* It is not in the log yet. */
static int took_effect(void *ctx, const struct vid *id, const struct vid *parent, uint32_t timeout_ms, enum effect *out,
    struct err *e)
{
    (void)ctx;
    (void)id;
    (void)parent;
    (void)timeout_ms;
    (void)e;
    *out = EFFECT_NONE;
    return DUST_OK;
}

static int set_up(void **state)
{
    const struct database_options options = {.timeout_ms = 1500, .turn_timeout_ms = 30000};

    (void)state;
    if (hosted_open(&hosted, &first_id, &options) != 0) {
        return -1;
    }
    db = hosted.db;
    db->origin = 3;
    n = parts_create(db);
    if (n == NULL) {
        return -1;
    }
    r = n->replicas;
    n->self.id = 3;
    uv_loop_init(&n->loop);
    n->state = NODE_RUNNING;
    n->running = true;
    jobs_halt_locked(n); /* there is no loop: jobs are run by whoever posts them */
    fsm_init(n);
    heads_begin(&r->applier->heads, 0, &first_id);
    db->rep =
        (struct replicator){.ctx = r, .room = sizeof(struct inflight), .submit = submit, .took_effect = took_effect};
    early = NULL;
    atomic_store(&posted, 0);
    return 0;
}

static void ignore(uv_handle_t *handle, void *arg)
{
    (void)arg;
    if (!uv_is_closing(handle)) {
        uv_close(handle, NULL);
    }
}

static int tear_down(void **state)
{
    (void)state;
    submit_fail(r, DUST_CLOSED, "over");
    uv_walk(&n->loop, ignore, NULL);
    uv_run(&n->loop, UV_RUN_DEFAULT);
    uv_loop_close(&n->loop);
    parts_destroy(n);
    return hosted_close(&hosted);
}

/* A transaction that adds `count` pages, on what is agreed, in parts of that size. */
static struct sealed *transaction(uint64_t origin, uint32_t count, size_t part_max)
{
    struct entry_meta meta = {.origin = origin, .page_size = db->page_size, .sql = "", .sql_len = 0};
    struct head_info head;
    uint8_t page[65536];
    struct sealed *out;
    struct seal seal;
    struct err e;
    bool kept;

    store_agreed(db->store, &head);
    meta.parent = head.id;
    meta.origin_seq = head.n_pages;
    meta.n_pages_after = head.n_pages + count;
    assert_int_equal(seal_begin(&seal, &meta, part_max, &e), DUST_OK);
    for (uint32_t i = 1; i <= count; i++) {
        randombytes_buf_deterministic(page, db->page_size, (const uint8_t[randombytes_SEEDBYTES]){(uint8_t)i});
        assert_int_equal(seal_page(&seal, head.n_pages + i, page, NULL, &kept, &e), DUST_OK);
    }
    assert_int_equal(seal_finish(&seal, &out, &e), DUST_OK);
    return out;
}

/* A writer of another process, who sends it, and waits. */
struct writer {
    const struct sealed *sealed;
    bool again;
    pthread_t thread;
    int rv;
    struct err e;
};

static void *run_writer(void *arg)
{
    struct writer *w = arg;
    struct snap snap = {0};
    uint64_t after = 0;
    uint32_t slot;

    w->rv = store_slot_take(db->store, &slot, &w->e);
    if (w->rv == DUST_OK) {
        w->rv = intake_here(db, w->sealed, w->again, false, slot, &snap, &after, UINT64_MAX / 4, &w->e);
        if (snap.seq != 0) {
            store_unpin(db->store, &snap);
        }
        store_slot_give(db->store, slot);
    }
    return NULL;
}

static void begin(struct writer *w, const struct sealed *s, bool again)
{
    *w = (struct writer){.sealed = s, .again = again};
    assert_int_equal(pthread_create(&w->thread, NULL, run_writer, w), 0);
}

static void wait_posted(unsigned count)
{
    while (atomic_load(&posted) != count) {
        sched_yield();
    }
}

static int end(struct writer *w)
{
    pthread_join(w->thread, NULL);
    return w->rv;
}

static bool is_agreed(const struct sealed *s)
{
    struct head_info head;

    store_agreed(db->store, &head);
    return vid_equal(&head.id, &s->id);
}

/* The first parts are in the log here when it is staged, the others come then: by both ways, or by one. */
static void test_between_its_parts(void **state)
{
    struct sealed *s = transaction(3, 3, 8192);
    struct writer w;

    (void)state;
    assert_true(s->n_parts >= 3);
    apply(s, 0);
    begin(&w, s, true);
    wait_posted(1);
    assert_int_equal(r->submit->first->applied, 1); /* the first is not sent any more */
    for (unsigned i = 1; i < s->n_parts; i++) {
        apply(s, i);
    }
    assert_int_equal(end(&w), DUST_OK);
    assert_true(is_agreed(s));
    assert_int_equal(atomic_load(&r->submit->count), 0);
    sealed_free(s);
}

/* It is agreed on between its being staged and its job. What comes after it is told of all the same. */
static void test_before_its_job(void **state)
{
    struct sealed *s = transaction(3, 1, ENTRY_PART_MAX), *later;
    struct writer w;

    (void)state;
    early = s;
    begin(&w, s, true);
    assert_int_equal(end(&w), DUST_OK);
    assert_true(is_agreed(s));
    assert_null(r->submit->first);
    later = transaction(3, 1, ENTRY_PART_MAX);
    begin(&w, later, false);
    wait_posted(2);
    apply(later, 0);
    assert_int_equal(end(&w), DUST_OK);
    assert_true(is_agreed(later));
    sealed_free(s);
    sealed_free(later);
}

/* No leader has said that the holders of read leases show it, so it returns when their leases must have expired. */
static void test_before_its_job_with_read_leases(void **state)
{
    struct sealed *s = transaction(3, 1, ENTRY_PART_MAX);
    struct writer w;

    (void)state;
    n->raft.current_term = 1;
    early = s;
    begin(&w, s, true);
    wait_posted(1);
    assert_true(submit_awaits_holders(r));
    submit_answer_all(r);
    assert_int_equal(end(&w), DUST_OK);
    sealed_free(s);
}

/* Another one is agreed on in its place, before its job and after. */
static void test_another_one(void **state)
{
    struct sealed *s = transaction(3, 1, ENTRY_PART_MAX), *other = transaction(4, 1, ENTRY_PART_MAX);
    struct writer w;

    (void)state;
    assert_false(vid_equal(&s->id, &other->id));
    early = other;
    begin(&w, s, true);
    assert_int_equal(end(&w), DUST_VOID);
    assert_true(is_agreed(other));
    sealed_free(s);
    sealed_free(other);
    s = transaction(3, 1, ENTRY_PART_MAX);
    other = transaction(4, 1, ENTRY_PART_MAX);
    begin(&w, s, true);
    wait_posted(2);
    apply(other, 0);
    assert_int_equal(end(&w), DUST_VOID);
    assert_true(is_agreed(other));
    sealed_free(s);
    sealed_free(other);
}

/* A member that was stopped does not know what becomes of what another host had sent. */
static void test_stopped(void **state)
{
    struct sealed *s = transaction(3, 1, ENTRY_PART_MAX);
    struct writer w;

    (void)state;
    n->state = NODE_FAILED;
    begin(&w, s, true);
    assert_int_equal(end(&w), DUST_UNKNOWN);
    begin(&w, s, false);
    assert_int_not_equal(end(&w), DUST_OK);
    n->state = NODE_RUNNING;
    sealed_free(s);
}

/* An entry that was passed over, for whatever reason, is not void. */
static void test_passed_over(void **state)
{
    struct sealed *s = transaction(3, 1, ENTRY_PART_MAX);
    struct raft_entry entries[4] = {
        {.term = 1, .type = RAFT_COMMAND, .buf = {.base = s->parts[0].data, .len = s->parts[0].len}}};
    enum outcome what;
    struct err e;

    (void)state;
    set_log(&n->raft, (struct raft_log){.entries = entries, .size = 4, .back = 1});
    for (int i = 0; i < 3; i++) {
        r->applier->paused = i == 0;
        n->fsm->stuck = i == 1;
        n->state = i == 2 ? NODE_FAILED : NODE_RUNNING;
        n->raft.last_applied = 0;
        apply(s, 0);
        assert_false(is_agreed(s));
        assert_int_equal(outcome_find(r, &s->id, 0, 100, &what, &e), DUST_OK);
        assert_int_equal(what, OUTCOME_PENDING);
    }
    r->applier->paused = n->fsm->stuck = false;
    n->state = NODE_RUNNING;
    n->raft.last_applied = 0;
    apply(s, 0);
    assert_int_equal(outcome_find(r, &s->id, 0, 100, &what, &e), DUST_OK);
    assert_int_equal(what, OUTCOME_AGREED);
    set_log(&n->raft, (struct raft_log){0});
    sealed_free(s);
}

static void refuse(const struct submit_refusal *no)
{
    struct note note = submit_refusal_encode(no);

    submit_refused(r, &note);
}

/* Of three on their way the second was lost. The leader refuses the third, and says what it would take: it has the first. */
static void test_one_that_was_lost_is_sent_again(void **state)
{
    struct sealed one = {.n_parts = 1};
    struct inflight f[3];
    struct submit_refusal no = {.leader_ready = true};

    (void)state;
    memset(f, 0, sizeof f);
    for (unsigned i = 0; i < 3; i++) {
        f[i].sealed = &one;
        f[i].parent.b[0] = (uint8_t)(100 + i);
        f[i].id.b[0] = (uint8_t)(101 + i);
        f[i].seq = i + 1;
        f[i].sent = 1;
        f[i].next = i < 2 ? &f[i + 1] : NULL;
    }
    r->submit->first = f;
    no.id = f[2].id;
    no.last_proposed = f[0].id;
    refuse(&no); /* (there is no leader to send anything to) */
    assert_true(f[0].sent == 1 && f[1].sent == 0 && f[2].sent == 0);
    f[1].sent = f[2].sent = 1;
    refuse(&no);
    assert_true(f[1].sent == 1 && f[2].sent == 1); /* the same news again, of another one behind it */
    no.last_proposed = f[2].id;
    refuse(&no); /* what it stands on is none of these: it is still to be applied here */
    assert_true(f[0].sent == 1 && f[1].sent == 1 && f[2].sent == 1);
    for (unsigned i = 1; i < 3; i++) { /* the first was lost, too: both behind it are refused for that */
        no.id = f[i].id;
        no.last_proposed = f[0].parent;
        refuse(&no);
        assert_true((f[0].sent == 1) == (i == 2) && (f[1].sent == 1) == (i == 2) && (f[2].sent == 1) == (i == 2));
        f[0].sent = f[1].sent = f[2].sent = 1;
    }
    r->submit->first = NULL;
}

static void test_proposals_pause_while_a_checkpoint_is_behind(void **state)
{
    struct fold fold;

    (void)state;
    for (unsigned round = 0; round < 2; round++) {
        struct sealed *s = transaction(4, (33u << 20) / db->page_size, ENTRY_PART_MAX);

        for (unsigned i = 0; i < s->n_parts; i++) {
            apply(s, i);
        }
        sealed_free(s);
        assert_int_equal(checkpointer_pause_ticks(n), round);
        if (round == 0) {
            assert_int_equal(store_fold_begin(db->store, &fold, NULL), DUST_OK);
        }
    }
    store_fold_end(db->store, &fold, DUST_BUSY);
    assert_int_equal(checkpointer_pause_ticks(n), 0);
}

static void *run_fence(void *arg)
{
    struct err e;

    *(int *)arg = database_fence(db, "--", 10000, &e);
    return NULL;
}

/* It dies with the host, as all that is written here: writers of other processes wait until it is agreed. */
static void test_nobody_builds_on_a_fence(void **state)
{
    pthread_t thread;
    bool ahead;
    int rv;

    (void)state;
    turn_open(&db->turn);
    assert_int_equal(pthread_create(&thread, NULL, run_fence, &rv), 0);
    wait_posted(1);
    ahead = store_ahead_of_host(db->store);
    apply(r->submit->first->sealed, 0);
    pthread_join(thread, NULL);
    assert_true(ahead);
    assert_int_equal(rv, DUST_OK);
    assert_false(store_ahead_of_host(db->store));
}

#ifndef RAFT_VERSION_NUMBER /* with cowsql's raft a proposal is taken whole or not at all: cowsql/test_driver.c */
static unsigned callocs_left;

static void *heap_malloc(void *ctx, size_t size)
{
    (void)ctx;
    return malloc(size);
}

static void heap_free(void *ctx, void *p)
{
    (void)ctx;
    free(p);
}

static void *heap_calloc(void *ctx, size_t n_of, size_t size)
{
    (void)ctx;
    return callocs_left != 0 && callocs_left-- != 0 ? calloc(n_of, size) : NULL;
}

/* libraft has taken the first part when it finds no memory for the next: it holds that one, and never writes it. */
static void test_memory_ends_within_a_proposal(void **state)
{
    struct raft_heap heap = {.malloc = heap_malloc, .free = heap_free, .calloc = heap_calloc};
    struct sealed *s = transaction(3, 3, 8192);
    const struct raft_entry *first;
    struct wire_head from = {.from = 4};

    (void)state;
    n->raft.state = RAFT_LEADER;
    n->raft.current_term = 1;
    n->proposer->ready = true;
    r->sequence->tail = first_id;
    assert_true(s->n_parts >= 3);
    for (unsigned i = 0; i < s->n_parts; i++) {
        struct note note = {.data = s->parts[i].data, .data_len = (uint32_t)s->parts[i].len};

        proposer_received(r->node, &from, &note);
    }
    raft_heap_set(&heap);
    callocs_left = 2;
    proposer_poll(n);
    raft_heap_set_default();
    assert_true(n->fsm->stuck); /* the instance is begun anew, before anything else is written */
    assert_int_equal(inside_last_index(&n->raft), 1);
    first = inside_entry(&n->raft, 1);
    assert_memory_equal(first->buf.base, s->parts[0].data, s->parts[0].len);
    free(first->buf.base);
    free(n->raft.log.entries);
    free(n->raft.log.refs);
    memset(&n->raft, 0, sizeof n->raft);
    sealed_free(s);
}
#endif

/* Its followers may commit without it, and it would keep all the chunks in memory until its own disk has them. */
static void test_a_leader_waits_for_its_disk_in_a_large_transaction(void **state)
{
    static struct raft_entry unstored[101];
    struct sealed *s = transaction(3, 16, 8192);
    struct wire_head from = {.from = 4};

    (void)state;
    set_log(&n->raft, (struct raft_log){.entries = unstored, .size = 101, .back = 100});
    n->raft.state = RAFT_LEADER;
    n->proposer->ready = true;
    r->sequence->tail = first_id;
    for (unsigned i = 0; i < 10; i++) {
        proposer_received(r->node, &from, &(struct note){.data = s->parts[i].data, .data_len = (uint32_t)s->parts[i].len});
    }
    proposer_poll(n);
    assert_int_equal(n->proposer->n_batch, 10);
    assert_int_equal(inside_last_index(&n->raft), 100);
    set_log(&n->raft, (struct raft_log){0});
    sealed_free(s);
}

static void on_append(struct raft_io_append *req, int status)
{
    *(int *)req->data = status;
}

/* An entry is in libraft's log that it has never had written: the next one is not put in its place. */
static void test_a_gap_is_not_closed(void **state)
{
    struct raft_entry entries[4] = {{.term = 1, .type = RAFT_CHANGE}, {.term = 1, .type = RAFT_BARRIER}}, *none;
    int status = 1;
    struct raft_io_append req = {.data = &status};
    struct raft_snapshot *snapshot;
    raft_index start;
    raft_term term;
    raft_id vote;
    size_t count;
    struct err e;

    (void)state;
    assert_int_equal(io_init(n, &e), DUST_OK);
    guard_init(&n->guard, &n->raft);
    assert_int_equal(storage_load(n->storage, &term, &vote, &snapshot, &start, &none, &count, &e), DUST_OK);
    set_log(&n->raft, (struct raft_log){.entries = entries, .size = 4, .back = 2});
    n->raft.state = RAFT_LEADER;
    assert_int_equal(io_raft_io(n)->append(io_raft_io(n), &req, entries + 1, 1, on_append), 0);
    io_write(n);
    assert_true(guard_dead(&n->guard));
    io_close_done(n);
    assert_int_equal(status, RAFT_CANCELED);
    set_log(&n->raft, (struct raft_log){0});
    guard_deinit(&n->guard);
    promise_close(&n->promise);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_between_its_parts, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_before_its_job, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_before_its_job_with_read_leases, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_another_one, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_stopped, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_passed_over, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_one_that_was_lost_is_sent_again, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_proposals_pause_while_a_checkpoint_is_behind, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_nobody_builds_on_a_fence, set_up, tear_down),
#ifndef RAFT_VERSION_NUMBER
        cmocka_unit_test_setup_teardown(test_memory_ends_within_a_proposal, set_up, tear_down),
#endif
        cmocka_unit_test_setup_teardown(test_a_leader_waits_for_its_disk_in_a_large_transaction, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_gap_is_not_closed, set_up, tear_down),
    };

    return sodium_init() < 0 ? 1 : cmocka_run_group_tests(tests, NULL, NULL);
}
