/* A leader, and a follower that no commit waits for: what is sent to it, and what is kept for it while it is away. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/rpc.h"
#include "raft/net/messages.h"
#include "raft/node/parts.h"
#include "raft/replication/replicate_impl.h"
#include "raft/replication/retention.h"
#include "raft/storage/storage.h"
#include "tests/unit/lib/raft_state.h"

#define TERM 3u
#define LAST 10000u /* of the leader's log */
#define ELECTION_MS 1000
#define PROBE 0 /* libraft's states of a follower */
#define PIPELINE 1

static struct node *n;
static char own_address[] = "127.0.0.1:2", address[] = "127.0.0.1:1";
static struct raft_server servers[] = {{1, own_address, RAFT_VOTER}, {2, address, RAFT_VOTER}};
static struct raft_progress progress[2], *const follower = &progress[1];
static struct raft_entry entries[LAST + 1];
static uint64_t payload;

static struct network {
    bool connected;
    int64_t heard_ms;
    unsigned n_sent, n_completed;
    int n_entries[8]; /* of each message; -1: it is a note */
    peer_sent_fn waiting;
    void *arg;
} net;

__typeof__(peers_connected) __wrap_peers_connected;
__typeof__(peers_last_heard_ms) __wrap_peers_last_heard_ms;
__typeof__(peers_alloc) __wrap_peers_alloc;
__typeof__(peers_send) __wrap_peers_send;
__typeof__(storage_disk_bytes) __wrap_storage_disk_bytes;

bool __wrap_peers_connected(const struct peers *p, const char *to)
{
    (void)p, (void)to;
    return net.connected;
}

int64_t __wrap_peers_last_heard_ms(struct peers *p, const char *to)
{
    (void)p, (void)to;
    return net.heard_ms;
}

void *__wrap_peers_alloc(struct peers *p, size_t len, void **body)
{
    (void)p;
    return *body = malloc(len);
}

/* Without a connection a message waits, and so does who is to be told of it. */
void __wrap_peers_send(struct peers *p, const char *to, void *msg, size_t len, enum peer_class cls, peer_sent_fn cb, void *arg)
{
    struct wire_head h;
    struct wire_body b;

    (void)p, (void)to, (void)cls;
    assert_int_equal(wire_decode(msg, len, &h, &b, NULL), DUST_OK);
    net.n_entries[net.n_sent++] = h.type == WIRE_NOTE ? -1 : (int)b.message.append_entries.n_entries;
    wire_body_free(&h, &b);
    free(msg);
    if (cb != NULL && net.connected) {
        cb(arg, DUST_OK);
    } else {
        net.waiting = cb;
        net.arg = arg;
    }
}

uint64_t __wrap_storage_disk_bytes(struct storage *s)
{
    (void)s;
    return 0;
}

static int set_up(void **state)
{
    (void)state;
    n = parts_create(NULL);
    assert_non_null(n);
    for (unsigned i = 0; i < LAST; i++) {
        entries[i] = (struct raft_entry){.term = TERM, .type = RAFT_COMMAND, .buf = {&payload, sizeof payload}};
    }
    n->raft = (struct raft){.id = 1, .state = RAFT_LEADER, .current_term = TERM, .election_timeout = ELECTION_MS,
        .last_stored = LAST, .last_applied = LAST, .configuration = {servers, 2}, .leader_state.progress = progress};
    set_log(&n->raft, (struct raft_log){.entries = entries, .size = LAST + 1, .back = LAST, .snapshot = {100, TERM}});
    *follower = (struct raft_progress){.state = PIPELINE, .next_index = 11, .match_index = 10};
    net = (struct network){.connected = true};
    n->self.id = 1;
    memcpy(n->address, own_address, sizeof own_address);
    n->running = n->raft_open = true;
    n->peers = (struct peers *)(void *)&net;
    guard_init(&n->guard, &n->raft);
    uv_loop_init(&n->loop);
    replicate_start(n);
    n->replicate->leader.burst = (struct row){.length = ROW_LONG, .last_ms = node_now(n)};
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    if (net.waiting != NULL) {
        net.waiting(net.arg, DUST_CLOSED);
    }
    replicate_stop(n);
    uv_run(&n->loop, UV_RUN_DEFAULT);
    uv_loop_close(&n->loop);
    parts_destroy(n);
    return 0;
}

static void on_completed(struct raft_io_send *req, int status)
{
    (void)req, (void)status;
    net.n_completed++;
}

/* As libraft does, and then the loop before it sleeps. */
static void append(raft_index after, unsigned count)
{
    struct raft_message m = {.type = RAFT_IO_APPEND_ENTRIES, .server_id = 2, .server_address = address,
        .append_entries = {
            .term = TERM, .prev_log_index = after, .prev_log_term = TERM, .entries = entries + after, .n_entries = count}};

    replicate_send(n, NULL, &m, on_completed);
    jobs_run_deferred(n);
}

static void entries_in_a_row_leave_as_one_message_after_a_while(void **state)
{
    (void)state;
    for (raft_index i = 10; i < 40; i++) {
        append(i, 1);
    }
    assert_int_equal(net.n_completed, 30);
    assert_int_equal(net.n_sent, 0);
    uv_run(&n->loop, UV_RUN_DEFAULT);
    assert_int_equal(net.n_sent, 1);
    assert_int_equal(net.n_entries[0], 30);
}

static void nothing_overtakes_them(void **state)
{
    const int expected[] = {2, -1, 3, 0};

    (void)state;
    append(10, 2);
    rpc_send(n, address, 2, (struct note){.kind = RPC_CONFIRM_LEADER});
    append(12, 3);
    append(15, 0);
    assert_int_equal(net.n_sent, 4);
    assert_memory_equal(net.n_entries, expected, sizeof expected);
}

static void a_probe_leaves_at_once_and_holds_nothing_while_it_waits(void **state)
{
    (void)state;
    follower->state = PROBE;
    net.connected = false;
    append(10, LAST - 10);
    assert_int_equal(net.n_sent, 1);
    assert_int_equal(net.n_completed, 1);
}

static bool probe_is_put_off(bool connected, raft_index next)
{
    *follower = (struct raft_progress){.state = PROBE, .next_index = next};
    net.connected = connected;
    replicate_tick(n);
    return follower->last_send != 0;
}

static void only_a_costly_probe_that_cannot_arrive_is_put_off(void **state)
{
    (void)state;
    assert_true(probe_is_put_off(false, 11));
    assert_false(probe_is_put_off(true, 11));
    assert_false(probe_is_put_off(false, LAST - 10));
}

/* Until the log is cut. */
static unsigned entries_kept(bool connected, int64_t heard_ms)
{
    net.connected = connected;
    net.heard_ms = heard_ms;
    retention_adapt(n);
    return snapshot_threshold(&n->raft);
}

static void less_log_is_kept_for_one_that_is_away_than_for_one_that_is_silent(void **state)
{
    unsigned usual = entries_kept(false, 60 * ELECTION_MS), awaited = entries_kept(true, 0);

    (void)state;
    assert_int_equal(entries_kept(true, 5 * ELECTION_MS), awaited);
    assert_int_equal(entries_kept(false, 10), awaited); /* it is being connected anew */
    assert_in_range(entries_kept(false, 5 * ELECTION_MS), usual + 1, awaited / 4);
}

/* libraft sends each new entry by itself, however far behind the follower is. */
static void large_entries_wait_when_a_window_is_unacknowledged(void **state)
{
    const raft_index window = FEED_WINDOW_BYTES / FEED_LARGE_BYTES;
    struct raft_append_entries a = {.term = TERM, .n_entries = 1};
    struct raft_entry room[1];
    struct feed feed = {0};

    (void)state;
    for (unsigned i = 0; i < LAST; i++) {
        entries[i].buf.len = FEED_LARGE_BYTES;
    }
    for (a.prev_log_index = 10; a.prev_log_index <= 10 + window; a.prev_log_index++) {
        a.entries = &entries[a.prev_log_index];
        assert_int_equal(feed_takes(&feed, &n->raft, 2, &a), a.prev_log_index == 10 + window);
    }
    assert_int_equal(feed_next(&feed, &n->raft, 10, room, 1).n_entries, 0);
    a = feed_next(&feed, &n->raft, 11, room, 1);
    assert_int_equal(a.n_entries, 1);
    assert_int_equal(a.prev_log_index, 10 + window);
}

/* Commits one entry that the follower has stored, outside a burst. Returns the messages that have left so far. */
static unsigned commit(raft_index index, bool is_of_files)
{
    n->replicate->leader.burst.length = 0;
    n->raft.commit_index = follower->match_index = index;
    follower->next_index = index + 1;
    if (is_of_files) {
        replicate_only_files(n, index);
    }
    replicate_commit(n);
    return net.n_sent;
}

static void commits_of_files_are_announced_together_unless_somebody_waits(void **state)
{
    (void)state;
    assert_int_equal(commit(11, false), 1);
    assert_int_equal(commit(12, true), 1);
    assert_int_equal(commit(13, true), 1);
    uv_run(&n->loop, UV_RUN_DEFAULT);
    assert_int_equal(net.n_sent, 2);

    /* A database's commit goes at once, whether it comes after one of files or, as entry 16, before it. */
    assert_int_equal(commit(14, true), 2);
    assert_int_equal(commit(15, false), 3);
    assert_int_equal(commit(17, true), 4);

    replicate_wanted(n, 2, 18);
    assert_int_equal(commit(18, true), 5);
    replicate_urgent(n, 2);
    assert_int_equal(commit(19, true), 6);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(entries_in_a_row_leave_as_one_message_after_a_while, set_up, tear_down),
        cmocka_unit_test_setup_teardown(nothing_overtakes_them, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_probe_leaves_at_once_and_holds_nothing_while_it_waits, set_up, tear_down),
        cmocka_unit_test_setup_teardown(only_a_costly_probe_that_cannot_arrive_is_put_off, set_up, tear_down),
        cmocka_unit_test_setup_teardown(less_log_is_kept_for_one_that_is_away_than_for_one_that_is_silent, set_up, tear_down),
        cmocka_unit_test_setup_teardown(large_entries_wait_when_a_window_is_unacknowledged, set_up, tear_down),
        cmocka_unit_test_setup_teardown(commits_of_files_are_announced_together_unless_somebody_waits, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
