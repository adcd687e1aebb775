/* Copies told from members by the number of their start. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "raft/core/health_table.h"
#include "raft/core/state.h"
#include "raft/membership/clone_check.h"

static void test_verdicts(void **state)
{
    struct starts s;
    struct member m = {.n_seen = 1, .seen = {{.id = 7, .starts = 3}}};
    uint64_t known = 0;

    (void)state;
    starts_load(&s, &m);
    assert_int_equal(starts_judge(&s, 7, STARTS_BOOT(2, 9), &known), STARTS_COPY); /* older than what is remembered */
    assert_true(known == STARTS_BOOT(3, 0));
    assert_int_equal(starts_judge(&s, 7, STARTS_BOOT(3, 1), &known), STARTS_NEW); /* the first of that number stays */
    assert_int_equal(starts_judge(&s, 7, STARTS_BOOT(3, 1), &known), STARTS_KNOWN);
    assert_int_equal(starts_judge(&s, 7, STARTS_BOOT(3, 2), &known), STARTS_COPY);
    assert_int_equal(starts_judge(&s, 7, STARTS_BOOT(4, 2), &known), STARTS_NEW);
    assert_int_equal(starts_judge(&s, 7, STARTS_BOOT(3, 1), &known), STARTS_COPY); /* what was well is passed over now */
    assert_true(known == STARTS_BOOT(4, 2));
    assert_int_equal(starts_judge(&s, 8, STARTS_BOOT(1, 5), &known), STARTS_NEW);
    starts_save(&s, &m);
    assert_int_equal(m.n_seen, 2);
    assert_int_equal(m.seen[0].starts, 4);
    assert_true(m.seen[1].id == 8 && m.seen[1].starts == 1);
    starts_load(&s, &m); /* and so after a restart of who remembers */
    assert_int_equal(starts_judge(&s, 7, STARTS_BOOT(4, 3), &known), STARTS_COPY); /* an old folder's next start */
    assert_true(known == STARTS_BOOT(4, 2));
    assert_int_equal(starts_judge(&s, 7, STARTS_BOOT(4, 2), &known), STARTS_KNOWN);
}

static void test_what_is_known(void **state)
{
    struct starts s;
    struct member m = {.n_seen = 1, .seen = {{.id = 7, .starts = 3}}};
    uint64_t known;

    (void)state;
    starts_load(&s, &m);
    assert_true(starts_known(&s, 7) == 0); /* the number is, its nonce is not */
    assert_int_equal(starts_judge(&s, 7, STARTS_BOOT(3, 1), &known), STARTS_NEW);
    assert_true(starts_known(&s, 7) == STARTS_BOOT(3, 1));
    assert_true(starts_known(&s, 8) == 0);
}

/* Told of a start of this member, which is at its third, with nonce 5. */
/* How far its log had come counts for the start in which it was told, and is what the next one has to begin with. */
static void test_what_it_had_before(void **state)
{
    const uint64_t first = STARTS_BOOT(3, 1), second = STARTS_BOOT(4, 1);
    struct starts s = {.n = 0};
    uint64_t known;

    (void)state;
    starts_has(&s, 7, first, 100); /* nobody of that id is known */
    assert_int_equal(starts_judge(&s, 7, first, &known), STARTS_NEW);
    starts_has(&s, 7, first, 100);
    starts_has(&s, 7, first, 90);
    assert_int_equal(starts_had_before(&s, 7), 0);
    starts_has(&s, 7, second, 120); /* heard of by way of the leader, before that start is known */
    assert_int_equal(starts_judge(&s, 7, second, &known), STARTS_NEW);
    assert_int_equal(starts_had_before(&s, 7), 100);
    starts_has(&s, 7, second, 130);
    assert_int_equal(starts_judge(&s, 7, second, &known), STARTS_KNOWN);
    assert_int_equal(starts_had_before(&s, 7), 100);
    assert_int_equal(starts_had_before(&s, 8), 0);
}

static void test_is_it_me(void **state)
{
    uint64_t own = STARTS_BOOT(3, 5);

    (void)state;
    assert_false(starts_is_copy(own, own));
    assert_false(starts_is_copy(own, STARTS_BOOT(2, 9))); /* the one before */
    assert_false(starts_is_copy(own, STARTS_BOOT(3, 0))); /* this one, for all that is known */
    assert_true(starts_is_copy(own, STARTS_BOOT(3, 6)));
    assert_true(starts_is_copy(own, STARTS_BOOT(4, 0)));
}

static void test_more_members_than_lines(void **state)
{
    struct starts s = {.n = 0};
    struct member m = {.n_seen = 0};
    uint64_t known;

    (void)state;
    for (uint64_t id = 1; id <= 100; id++) {
        assert_int_equal(starts_judge(&s, id, STARTS_BOOT(1, id), &known), STARTS_NEW);
    }
    starts_save(&s, &m);
    assert_int_equal(m.n_seen, MEMBER_SEEN_MAX);
    for (unsigned i = 0; i < m.n_seen; i++) {
        assert_true(m.seen[i].id > 100 - MEMBER_SEEN_MAX); /* the newest members are remembered */
    }
    assert_int_equal(starts_judge(&s, 100, STARTS_BOOT(1, 100), &known), STARTS_KNOWN);
}

static unsigned n_news;

static struct node *new_node(void)
{
    struct node *n = calloc(1, sizeof *n);

    assert_non_null(n);
    n->health_table = health_table_new();
    return n;
}

static void free_node(struct node *n)
{
    free(n->health_table);
    free(n);
}

static void hear(struct node *n, uint64_t id, uint32_t number)
{
    struct wire_head h = {.from = id, .boot = STARTS_BOOT(number, 1)};
    uint64_t before = starts_known(&n->starts, id);

    assert_true(clone_check_sender(n, &h));
    n_news += before != h.boot;
}

/* Many have come and gone since the first two, which are there still: these are not forgotten for their sake, nor noted
 * anew with each message. */
static void test_members_that_came_and_went(void **state)
{
    struct node *n = new_node();

    (void)state;
    assert_non_null(n);
    raft_configuration_init(&n->raft.configuration);
    for (raft_id id = 1; id <= 3; id++) {
        char address[] = {'0' + (char)id, '\0'};

        assert_int_equal(raft_configuration_add(&n->raft.configuration, id, address, RAFT_VOTER), 0);
    }
    n->self.id = 3;
    for (uint64_t id = 10; id < 10 + 2 * MEMBER_SEEN_MAX; id++) {
        hear(n, 1, 5);
        hear(n, 2, 5);
        hear(n, id, 1);
    }
    assert_int_equal(n_news, 2 + 2 * MEMBER_SEEN_MAX);
    raft_configuration_close(&n->raft.configuration);
    free_node(n);
}

static void test_a_late_message_accuses_nobody(void **state)
{
    struct node *n = new_node();
    struct wire_head late = {.from = 1, .boot = STARTS_BOOT(4, 1), .address = ""};
    struct wire_head twin = {.from = 1, .boot = STARTS_BOOT(5, 3), .address = ""};
    struct database db = {0};
    struct report_line line;

    (void)state;
    assert_non_null(n);
    report_init(&db.report);
    n->db = &db;
    n->self.refused = true; /* so that it sends nothing */
    assert_true(clone_check_sender(n, &(struct wire_head){.from = 1, .boot = STARTS_BOOT(5, 1)}));
    assert_false(clone_check_sender(n, &late));
    assert_int_equal(report_last(&db.report, &line, 1), 0);
    assert_false(clone_check_sender(n, &twin));
    assert_int_equal(report_last(&db.report, &line, 1), 1);
    assert_int_equal(line.code, DUST_REFUSED);
    report_deinit(&db.report);
    free_node(n);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_verdicts),
        cmocka_unit_test(test_what_is_known),
        cmocka_unit_test(test_what_it_had_before),
        cmocka_unit_test(test_is_it_me),
        cmocka_unit_test(test_a_late_message_accuses_nobody),
        cmocka_unit_test(test_more_members_than_lines),
        cmocka_unit_test(test_members_that_came_and_went),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
