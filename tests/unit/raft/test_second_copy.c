/* A former leader is still sending an entry when that is replaced, and then comes back (guard.c, rule 4). This drives a
 * real libraft 0.15; the driver for later ones keeps the log itself. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "raft/libraft/guard.h"
#include "raft/libraft/inside.h"

#define SENDS_MAX 64

static struct {
    struct raft raft;
    struct guard guard;
    struct raft_io io;
    struct raft_fsm fsm;
    raft_time now;
    raft_io_tick_cb tick;
    raft_io_recv_cb recv;
    struct raft_io_append *append;
    raft_io_append_cb appended;
    struct raft_io_send *sends[SENDS_MAX];
    raft_io_send_cb sent[SENDS_MAX];
    unsigned n_sends;
} w;

static const char *const addresses[] = {"", "1", "2", "3"};

static int io_init(struct raft_io *io, raft_id id, const char *address)
{
    (void)io, (void)id, (void)address;
    return 0;
}

static int io_load(struct raft_io *io, raft_term *term, raft_id *vote, struct raft_snapshot **snapshot,
    raft_index *start, struct raft_entry *entries[], size_t *n)
{
    struct raft_configuration c;

    (void)io;
    raft_configuration_init(&c);
    for (raft_id id = 1; id <= 3; id++) {
        assert_int_equal(raft_configuration_add(&c, id, addresses[id], RAFT_VOTER), 0);
    }
    *entries = raft_calloc(1, sizeof **entries);
    assert_int_equal(raft_configuration_encode(&c, &(*entries)->buf), 0);
    raft_configuration_close(&c);
    (*entries)->term = 1;
    (*entries)->type = RAFT_CHANGE;
    (*entries)->batch = (*entries)->buf.base;
    *term = 1;
    *vote = 0;
    *snapshot = NULL;
    *start = 1;
    *n = 1;
    return 0;
}

static int io_start(struct raft_io *io, unsigned ms, raft_io_tick_cb tick, raft_io_recv_cb recv)
{
    (void)io, (void)ms;
    w.tick = tick;
    w.recv = recv;
    return 0;
}

static int io_store(struct raft_io *io, raft_term number)
{
    (void)io, (void)number;
    return 0;
}

static int io_send(struct raft_io *io, struct raft_io_send *req, const struct raft_message *m, raft_io_send_cb cb)
{
    (void)io, (void)m;
    assert_true(w.n_sends < SENDS_MAX);
    w.sends[w.n_sends] = req;
    w.sent[w.n_sends++] = cb;
    return 0;
}

static int io_append(
    struct raft_io *io, struct raft_io_append *req, const struct raft_entry entries[], unsigned n, raft_io_append_cb cb)
{
    (void)io, (void)entries, (void)n;
    assert_null(w.append);
    w.append = req;
    w.appended = cb;
    return 0;
}

static raft_time io_time(struct raft_io *io)
{
    (void)io;
    return w.now;
}

static int io_random(struct raft_io *io, int min, int max)
{
    (void)io, (void)max;
    return min;
}

static void io_close(struct raft_io *io, raft_io_close_cb cb)
{
    cb(io);
}

static void finish_append(void)
{
    struct raft_io_append *req = w.append;

    w.append = NULL;
    if (req != NULL) {
        w.appended(req, 0);
    }
}

static void finish_sends(void)
{
    while (w.n_sends > 0) {
        w.n_sends--;
        w.sent[w.n_sends](w.sends[w.n_sends], 0);
    }
}

static void deliver(void *ctx, struct raft_message *m)
{
    (void)ctx;
    w.recv(&w.io, m);
}

static void receive(raft_id from, struct raft_message m)
{
    m.server_id = from;
    m.server_address = addresses[from];
    guard_recv(&w.guard, &m, deliver, NULL);
    finish_append();
}

static void receive_second_entry(raft_id leader, raft_term term, raft_term entry_term)
{
    struct raft_entry *entry = raft_calloc(1, sizeof *entry);

    *entry = (struct raft_entry){.term = entry_term, .type = RAFT_BARRIER, .buf = {raft_calloc(1, 8), 8}};
    entry->batch = entry->buf.base;
    receive(leader, (struct raft_message){.type = RAFT_IO_APPEND_ENTRIES,
                        .append_entries = {
                            .term = term, .prev_log_index = 1, .prev_log_term = 1, .entries = entry, .n_entries = 1}});
}

static void lead_term_2(void)
{
    w.io = (struct raft_io){.version = 1,
        .init = io_init,
        .load = io_load,
        .start = io_start,
        .set_term = io_store,
        .set_vote = io_store,
        .truncate = io_store,
        .send = io_send,
        .append = io_append,
        .time = io_time,
        .random = io_random,
        .close = io_close};
    w.fsm.version = 1;
    assert_int_equal(raft_init(&w.raft, &w.io, &w.fsm, 1, addresses[1]), 0);
    guard_init(&w.guard, &w.raft);
    assert_int_equal(raft_start(&w.raft), 0);
    w.now += 10000;
    w.tick(&w.io);
    receive(2, (struct raft_message){
                   .type = RAFT_IO_REQUEST_VOTE_RESULT, .request_vote_result = {.term = 2, .vote_granted = true}});
    assert_int_equal(raft_state(&w.raft), RAFT_LEADER);
}

static void test_an_entry_comes_back_while_it_is_being_sent(void **state)
{
    struct raft_barrier barrier = {.data = NULL};

    (void)state;
    lead_term_2();
    w.now += 200; /* the next probe is due */
    assert_int_equal(raft_barrier(&w.raft, &barrier, NULL), 0);
    finish_append();
    receive_second_entry(2, 3, 3);
    assert_int_equal(inside_term(&w.raft, 2), 3);
    assert_true(libraft_counts_entry(&w.raft, 2, 2));

    receive_second_entry(3, 4, 2);
    assert_int_equal(w.raft.current_term, 4);
    assert_int_equal(inside_term(&w.raft, 2), 3);

    finish_sends();
    receive_second_entry(3, 4, 2);
    assert_int_equal(inside_term(&w.raft, 2), 2);
    finish_sends();
    raft_close(&w.raft, NULL);
    guard_deinit(&w.guard);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_an_entry_comes_back_while_it_is_being_sent)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
