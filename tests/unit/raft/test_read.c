/* Those who wait for a read to be confirmed: each hears once, whatever memory there is. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "raft/node/parts.h"
#include "raft/replication/read_index_impl.h"
#include "vfs/util/clock.h"

#define CALLS 40u

static int left = -1; /* the realloc, from 1, from which on all fail; -1: none does */

extern void *__real_malloc(size_t n) __attribute__((weak));
extern void *__real_realloc(void *p, size_t n) __attribute__((weak));
void *__wrap_malloc(size_t n);
void *__wrap_realloc(void *p, size_t n);

void *__wrap_realloc(void *p, size_t n)
{
    return left == 0 || (left > 0 && --left == 0) ? NULL : __real_realloc(p, n);
}

void *__wrap_malloc(size_t n)
{
    return __real_malloc(n);
}

/* The leader has been deposed: its round is begun again, by whoever leads now. */
static void test_a_round_begun_again_without_memory(void **state)
{
    struct node *n = parts_create(NULL);
    struct commit *commit[CALLS];
    unsigned waiting = 0;

    (void)state;
    assert_non_null(n);
    n->state = NODE_RUNNING;
    for (unsigned i = 0; i < CALLS; i++) {
        struct call *c;

        commit[i] = commit_new(sizeof *c);
        assert_non_null(commit[i]);
        c = commit_room(commit[i]);
        c->commit = commit[i];
        read_index_run(n, &c->job);
    }
    n->read_index->in_round = n->read_index->waiting;
    n->read_index->waiting = (struct readers){0};
    n->read_index->term = 1;
    left = 2;
    read_index_poll(n);
    left = -1;
    for (unsigned i = 0; i < CALLS; i++) {
        waiting += commit[i]->state != COMMIT_DONE;
    }
    assert_int_equal(n->read_index->waiting.n + n->read_index->in_round.n, waiting);
    read_index_fail(n, DUST_CLOSED, NULL);
    for (unsigned i = 0; i < CALLS; i++) {
        assert_true(commit[i]->state == COMMIT_DONE);
        commit_unref(commit[i]);
    }
    parts_destroy(n);
}

static time_t slept_s;

int clock_gettime(clockid_t clock, struct timespec *t)
{
    int rv = (int)syscall(SYS_clock_gettime, clock, t);

    t->tv_sec += clock == CLOCK_BOOTTIME ? slept_s : 0;
    return rv;
}

/* What was fresh when the machine went to sleep is as old as that when it wakes up. */
static void test_fresh_before_the_machine_slept(void **state)
{
    struct node *n = parts_create(NULL);
    struct database *db = calloc(1, sizeof *db);

    (void)state;
    assert_non_null(n);
    assert_non_null(db);
    n->db = n->replicas->db = db;
    atomic_store(&db->caught_up, true);
    atomic_store(&n->read_index->fresh_ms, clock_boot_ms());
    assert_int_equal(read_index_confirm(n->replicas, CONSISTENCY_FRESH, 600000, 0, NULL), DUST_OK);
    slept_s = 3600;
    assert_int_equal(read_index_confirm(n->replicas, CONSISTENCY_FRESH, 600000, 0, NULL), DUST_NOLEADER);
    slept_s = 0;
    free(db);
    parts_destroy(n);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_fresh_before_the_machine_slept),
        cmocka_unit_test(test_a_round_begun_again_without_memory),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
