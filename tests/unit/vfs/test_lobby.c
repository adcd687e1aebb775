/* lobby: in which order its writers are woken, and that the turn forgets none of them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "vfs/util/err.h"
#include "vfs/write/turn.h"

#define CROWD 200u

static struct wakeup words[LOBBY_SEATS + 1]; /* nobody sleeps there */
static struct turn turn;

static void on_notify(void *ctx)
{
    (void)ctx;
}

static void on_granted(struct ticket *k, int code)
{
    (void)k;
    assert_int_equal(code, DUST_OK);
}

static void seat(unsigned n)
{
    static struct sleeper who[LOBBY_SEATS + 1];

    for (unsigned i = 0; i < n; i++) {
        who[i].call = &words[i];
    }
    turn_seat(&turn, who, n);
}

static void open_with(unsigned seated)
{
    turn_init(&turn, 30000, on_notify, NULL);
    turn_open(&turn);
    seat(seated + 1); /* one is woken at once */
    assert_int_equal(turn.lobby.n, seated);
}

/* Writers that are seated again as soon as they have left: what one of them has waited for at most, in commits. */
static unsigned circulate(unsigned writers, unsigned commits[CROWD])
{
    unsigned last[CROWD] = {0}, longest = 0;
    struct lobby l = {0};

    for (unsigned i = 0; i < writers; i++) {
        commits[i] = 0;
        assert_true(lobby_seat(&l, (struct sleeper){.call = &words[i]}));
    }
    for (unsigned t = 0; t < 10 * LOBBY_RUN * writers; t++) {
        ptrdiff_t i = (const struct wakeup *)lobby_next(&l) - words;

        longest = t - last[i] > longest ? t - last[i] : longest;
        last[i] = t;
        assert_true(lobby_seat(&l, (struct sleeper){&words[i], ++commits[i]}));
    }
    return longest;
}

static void few_take_turns_and_a_crowd_runs(void **state)
{
    unsigned commits[CROWD];

    (void)state;
    assert_int_equal(circulate(LOBBY_CROWD, commits), LOBBY_CROWD);
    assert_int_equal(circulate(CROWD, commits), (CROWD - 1) * LOBBY_RUN + 1);
    for (unsigned i = 0; i < CROWD; i++) {
        assert_int_equal(commits[i], 10 * LOBBY_RUN);
    }
}

static void one_leaves_whenever_the_turn_is_free(void **state)
{
    struct ticket k = {0};

    (void)state;
    open_with(3);
    for (unsigned left = 3; left > 0; left--) {
        assert_int_equal(turn_take(&turn, &k, 0, 0), DUST_OK);
        assert_int_equal(turn.lobby.n, left);
        turn_pass(&turn, &k);
    }
    assert_false(turn_watch_lobby(&turn));
    turn_deinit(&turn);
}

static void and_also_if_it_never_is(void **state)
{
    struct ticket k[2] = {{.told = on_granted}, {.told = on_granted}};

    (void)state;
    open_with(8);
    turn_ask(&turn, &k[0], 0);
    for (unsigned i = 0; i < 10; i++) {
        turn_ask(&turn, &k[(i + 1) % 2], 0);
        turn_pass(&turn, &k[i % 2]);
    }
    assert_int_equal(turn.lobby.n, 3);
    turn_pass(&turn, &k[0]);
    turn_deinit(&turn);
}

static void all_leave_when_nobody_comes_for_the_turn(void **state)
{
    (void)state;
    open_with(3);
    assert_true(turn_watch_lobby(&turn)); /* however late the first look is */
    assert_false(lobby_is_stuck(&turn.lobby, turn.lobby.still_us + LOBBY_STILL_US));
    turn.lobby.still_us -= LOBBY_STILL_US + 3 * LOBBY_WAKE_US;
    assert_false(turn_watch_lobby(&turn));
    assert_int_equal(turn.lobby.n, 0);
    turn_deinit(&turn);
}

static void refuse(struct turn *t)
{
    turn_refuse(t, DUST_FULL);
}

static void nobody_stays_where_the_turn_is_not_to_be_had(void **state)
{
    void (*const ends[])(struct turn *) = {turn_shut, turn_close, refuse};

    (void)state;
    for (size_t i = 0; i < sizeof ends / sizeof *ends; i++) {
        open_with(3);
        ends[i](&turn);
        assert_int_equal(turn.lobby.n, 0);
        seat(3);
        assert_int_equal(turn.lobby.n, 0);
        turn_deinit(&turn);
    }
}

static void a_full_one_takes_no_more(void **state)
{
    (void)state;
    open_with(1);
    seat(LOBBY_SEATS + 1);
    assert_int_equal(turn.lobby.n, LOBBY_SEATS);
    assert_ptr_equal(lobby_next(&turn.lobby), &words[1]);
    turn_deinit(&turn);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(few_take_turns_and_a_crowd_runs),
        cmocka_unit_test(one_leaves_whenever_the_turn_is_free),
        cmocka_unit_test(and_also_if_it_never_is),
        cmocka_unit_test(all_leave_when_nobody_comes_for_the_turn),
        cmocka_unit_test(nobody_stays_where_the_turn_is_not_to_be_had),
        cmocka_unit_test(a_full_one_takes_no_more),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
