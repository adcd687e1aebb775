/* tools/dust/doctor/alert: watchers on simulated machines, in simulated time. Each seed chooses a cluster, incidents and troubles with the target,
 * and checks the messages that arrive. tests/run/test_alert_incidents.py has real machines. DUST_SEEDS sets the number of seeds. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "tools/dust/doctor/alert/decision.h"

#define MACHINES_MAX 5
#define RELAY_MAX_S 3
#define LEASE_S 4
#define SETTLE_S 400 /* for the longest back-off, and an all-clear */

struct machine {
    bool is_off, is_member_down, has_watcher, is_target_blocked;
    unsigned down_since_s, restart_s, look_s, delay_s;
    const char *own_check; /* a finding that only it sees */
    struct seen_run run;
    struct watcher watcher;
    char record[START_VALUES_SIZE];
    struct notice relayed[RELAY_MAX_S]; /* by the second, as the others get it */
};

static struct world {
    unsigned seed, random, n, now_s, holder, token, granted_s, target_down_until_s;
    bool is_crashing, is_paused, is_archive_behind;
    struct machine machines[MACHINES_MAX];
    char received[64]; /* A is an alert, C an all-clear, and F a failover */
    unsigned sender;   /* of the last of them */
} world;

static unsigned below(unsigned limit)
{
    world.random = world.random * 1664525U + 1013904223U;
    return (world.random >> 8) % limit;
}

static bool is_up(unsigned i)
{
    return !world.machines[i].is_off && !world.machines[i].is_member_down;
}

static bool has_majority(void)
{
    unsigned up = 0;

    for (unsigned i = 0; i < world.n; i++) {
        up += is_up(i);
    }
    return up > world.n / 2;
}

static bool is_watching(const struct machine *m)
{
    return m->has_watcher && !m->is_off && world.now_s >= m->restart_s;
}

static bool seems_down(unsigned i)
{
    return !is_up(i) && world.now_s >= world.machines[i].down_since_s + 2;
}

/* ---- what a watcher sees ---- */

static void find(struct look *look, const char *check, enum finding_level level, unsigned member)
{
    struct seen_finding *f = &look->list[look->n++];

    *f = (struct seen_finding){.level = level, .member = member};
    snprintf(f->check, sizeof f->check, "%s", check);
    snprintf(f->text, sizeof f->text, "%s \"%u\" at %u s", check, member, world.now_s);
}

static void examine(unsigned self, struct look *look)
{
    look->n = 0;
    if (!is_up(self) || !has_majority()) {
        find(look, is_up(self) ? "no_leader" : "offline", FINDING_CRITICAL, 0);
        return;
    }
    for (unsigned i = 0; i < world.n; i++) {
        if (seems_down(i)) {
            find(look, "member_down", FINDING_WARNING, i + 1);
            find(look, "no_standby", FINDING_WARNING, below(world.n) + 1);
            find(look, "fewer_machines", FINDING_WARNING, 0);
        }
        if (world.is_crashing) {
            find(look, "program_restarts", FINDING_WARNING, i + 1);
        }
    }
    if (world.is_crashing) {
        find(look, below(2) ? "program_not_running" : "program_crashing", FINDING_CRITICAL, 0);
    }
    if (world.now_s < world.granted_s + 15) {
        find(look, "program_starting", FINDING_WARNING, world.holder + 1);
    }
    if (world.is_paused) {
        find(look, "program_paused", FINDING_WARNING, world.holder + 1);
    }
    if (world.is_archive_behind) {
        find(look, "archive_behind", FINDING_WARNING, 1);
    }
    if (world.machines[self].own_check != NULL) {
        find(look, world.machines[self].own_check, FINDING_WARNING, 0);
    }
    find(look, "no_archive", FINDING_ADVICE, 0);
}

static void survey(unsigned self, struct survey *s)
{
    struct seen_lock *lock = s->locks;

    s->now_ms = world.now_s * 1000ULL;
    s->wall_s = world.now_s;
    s->is_member_up = is_up(self);
    s->is_in_touch = is_up(self) && has_majority();
    s->members.self = self + 1;
    s->members.n = world.n;
    s->n_others = 0;
    s->n_locks = 1;
    *lock = (struct seen_lock){
        .name = "app", .member = world.holder + 1, .token = world.token, .since_s = world.granted_s, .n_runs = world.n};
    for (unsigned i = 0; i < world.n; i++) {
        const struct machine *m = &world.machines[i];

        s->members.list[i] = (struct known_member){.id = i + 1, .is_voter = true, .has_watcher = m->has_watcher};
        s->reach[i] = is_up(i) ? REACH_MEMBER : m->is_off ? REACH_NOTHING : REACH_MACHINE;
        lock->runs[i] = m->run;
        lock->runs[i].member = i + 1;
        lock->runs[i].is_silent = seems_down(i);
        if (i != self && m->has_watcher) {
            struct other_watcher *other = &s->others[s->n_others++];

            other->member = i + 1;
            other->is_member_up = !seems_down(i);
            other->is_running = world.now_s >= m->restart_s;
            other->notice = m->relayed[(world.now_s - m->delay_s) % RELAY_MAX_S];
        }
    }
}

/* ---- time ---- */

static void start_watcher(struct machine *m)
{
    memset(&m->watcher, 0, sizeof m->watcher);
    m->watcher.remedy = "Run the doctor.";
    notice_decode(m->record, &m->watcher.notice);
    m->watcher.notice.has_claim = false;
}

static void step_watcher(unsigned i)
{
    static struct survey s;
    static struct look look;
    struct machine *m = &world.machines[i];
    const struct alert_message *message;
    bool has_looked = world.now_s >= m->look_s;

    if (has_looked) {
        examine(i, &look);
        m->look_s = world.now_s + 5 + below(6);
    }
    survey(i, &s);
    message = watcher_step(&m->watcher, &s, has_looked ? &look : NULL);
    if (message != NULL) {
        bool arrives = !m->is_target_blocked && world.now_s >= world.target_down_until_s;

        if (arrives) {
            assert_true(message->text[0] != '\0' && strlen(world.received) + 1 < sizeof world.received);
            world.received[strlen(world.received)] = "ACF"[message->kind];
            world.sender = i;
        }
        watcher_note_delivery(&m->watcher, arrives, s.now_ms);
    }
    notice_encode(&m->watcher.notice, m->record);
}

static void grant(unsigned i, enum run_state former)
{
    world.machines[world.holder].run.state = former;
    world.holder = i;
    world.granted_s = world.now_s;
    world.machines[i].run = (struct seen_run){.token = ++world.token, .state = RUN_ACTIVE};
}

static unsigned successor(void)
{
    unsigned i = (world.holder + 1) % world.n; // NOLINT(clang-analyzer-core.DivideZero): a world has machines

    while (!is_up(i)) {
        i = (i + 1) % world.n;
    }
    return i;
}

static void pass(unsigned seconds)
{
    for (; seconds != 0; seconds--) {
        world.now_s++;
        if (has_majority() && !is_up(world.holder) &&
            world.now_s >= world.machines[world.holder].down_since_s + LEASE_S) {
            grant(successor(), RUN_ACTIVE);
        } else if (world.is_crashing && world.now_s >= world.granted_s + 3) {
            grant(successor(), RUN_FAILED);
        }
        for (unsigned i = 0; i < world.n; i++) {
            if (is_watching(&world.machines[i])) {
                step_watcher(i);
            }
        }
        for (unsigned i = 0; i < world.n; i++) {
            struct machine *m = &world.machines[i];

            if (is_up(i) && has_majority()) {
                notice_decode(m->record, &m->relayed[world.now_s % RELAY_MAX_S]);
            } else {
                m->relayed[world.now_s % RELAY_MAX_S] = m->relayed[(world.now_s - 1) % RELAY_MAX_S];
            }
        }
    }
}

/* ---- incidents; each returns the messages that are due ---- */

static void fail_machine(unsigned i, bool is_off)
{
    world.machines[i].is_off = is_off;
    world.machines[i].is_member_down = true;
    world.machines[i].down_since_s = world.now_s;
}

static void mend(void)
{
    for (struct machine *m = world.machines; m < world.machines + world.n; m++) {
        if (m->is_off) {
            start_watcher(m);
        }
        m->is_off = m->is_member_down = false;
        m->own_check = NULL;
    }
    world.is_crashing = world.is_paused = world.is_archive_behind = false;
}

static unsigned some_watcher(void)
{
    unsigned i = below(world.n);

    while (!world.machines[i].has_watcher) {
        i = (i + 1) % world.n;
    }
    return i;
}

static const char *one_machine_fails(void)
{
    unsigned i = below(world.n);
    bool is_holder = i == world.holder;

    fail_machine(i, below(2));
    pass(90 + below(900));
    return is_holder ? "FAC" : "AC";
}

static const char *program_crashes(void)
{
    world.is_crashing = true;
    pass(90 + below(900));
    return world.n > 1 ? "FAC" : "AC";
}

static const char *archive_fails(void)
{
    world.machines[some_watcher()].own_check = "archive_failing";
    pass(below(90));
    world.is_archive_behind = true;
    pass(90);
    return "AC";
}

static const char *every_run_dies(void)
{
    for (unsigned i = 0; i < world.n; i++) {
        fail_machine(i, false);
    }
    pass(90 + below(180));

    /* One member starts before the others. */
    world.machines[world.holder].is_member_down = false;
    pass(10);
    world.machines[world.holder].is_member_down = true;
    return "AC";
}

static const char *majority_is_lost(void)
{
    unsigned survivor = some_watcher();

    for (unsigned i = 1; i <= world.n / 2 + 1; i++) {
        fail_machine((survivor + i) % world.n, true);
    }
    pass(90 + below(900));
    return "AC";
}

/* The loss of the sender is a new problem, and the all-clear comes from another machine or after its return. */
static const char *sender_fails_after_alert(void)
{
    bool is_holder;

    world.is_archive_behind = true;
    pass(SETTLE_S);
    is_holder = world.sender == world.holder;
    fail_machine(world.sender, true);
    pass(120);
    return is_holder ? "AFAC" : "AAC";
}

static const char *sender_fails_in_its_turn(void)
{
    unsigned i = 0;
    bool is_holder;

    world.is_archive_behind = true;
    while (!world.machines[i].watcher.notice.has_claim) {
        i = (i + 1) % world.n;
        pass(i == 0);
    }
    is_holder = i == world.holder;
    fail_machine(i, true);
    pass(20); /* too short for an alert of its own */
    mend();
    world.is_archive_behind = true;
    pass(120);
    return is_holder ? "FAC|AFC" : "AC";
}

static const char *problem_returns_during_another(void)
{
    struct machine *m = &world.machines[some_watcher()];

    world.is_archive_behind = true;
    for (unsigned i = 0; i < 2; i++) {
        pass(SETTLE_S);
        m->own_check = "unit_changed";
        pass(90);
        m->own_check = NULL;
    }
    return "AAAC";
}

static const char *problem_flaps_and_watchers_restart(void)
{
    world.machines[some_watcher()].own_check = "local_databases";
    pass(90);
    for (unsigned i = 0; i < 6; i++) {
        struct machine *m = &world.machines[some_watcher()];

        start_watcher(m);
        m->restart_s = world.now_s + below(20);
        pass(25);
    }
    world.is_archive_behind = true;
    pass(90);
    mend();
    for (unsigned i = 0; i < 6; i++) {
        pass(15);
        world.is_archive_behind = true;
        pass(12);
        world.is_archive_behind = false;
    }
    return "AAC";
}

static const char *operator_works(void)
{
    for (unsigned i = 0; i < 2 * world.n; i++) { /* a rolling restart, and then a rehearsal */
        if (i >= world.n || i == world.holder) {
            grant(successor(), RUN_OTHER);
        }
        if (i < world.n) {
            fail_machine(i, false);
        }
        pass(15);
        mend();
        pass(2);
    }
    world.is_paused = true;
    pass(below(900));
    return "";
}

/* ---- the tests ---- */

static void make_world(unsigned seed)
{
    memset(&world, 0, sizeof world);
    world.seed = world.random = seed;
    world.n = (unsigned[]){1, 3, 3, 3, 5}[below(5)];
    world.now_s = 1000;
    for (unsigned i = 0, first = below(world.n); i < world.n; i++) {
        struct machine *m = &world.machines[(first + i) % world.n];

        m->has_watcher = i < 2 || below(3) != 0;
        m->delay_s = 1 + below(RELAY_MAX_S);
        start_watcher(m);
    }
    grant(0, RUN_OTHER);
    pass(60);
}

static bool is_among(const char *received, const char *choices)
{
    char all[40], one[sizeof world.received + 2];

    snprintf(all, sizeof all, "|%s|", choices);
    snprintf(one, sizeof one, "|%s|", received);
    return strstr(all, one) != NULL;
}

static void test_each_message_arrives_once_and_in_order(void **state)
{
    /* The first six can happen to a single machine. */
    static const char *(*const incidents[])(void) = {program_crashes, archive_fails, every_run_dies, operator_works,
        problem_returns_during_another, problem_flaps_and_watchers_restart, one_machine_fails, one_machine_fails,
        majority_is_lost, sender_fails_after_alert, sender_fails_in_its_turn};
    const char *given = getenv("DUST_SEEDS");
    unsigned n_seeds = given != NULL ? (unsigned)strtoul(given, NULL, 10) : 12;

    (void)state;
    for (unsigned seed = 1; seed <= n_seeds; seed++) {
        make_world(seed);
        for (unsigned round = 0; round < 5; round++) {
            unsigned which = below(world.n > 1 ? sizeof incidents / sizeof incidents[0] : 6);
            struct machine *blocked = &world.machines[below(world.n)];
            const char *due;

            memset(world.received, 0, sizeof world.received);
            world.target_down_until_s = below(2) ? world.now_s + below(240) : 0;
            blocked->is_target_blocked = world.n > 1 && below(2);
            due = incidents[which]();
            mend();
            pass(SETTLE_S);
            blocked->is_target_blocked = false;
            if (!is_among(world.received, due)) {
                fail_msg("seed %u, round %u, incident %u on %u machines: '%s' arrived, and not '%s'", seed, round,
                    which, world.n, world.received, due);
            }
        }
    }
}

static void test_nothing_is_sent_before_a_problem_has_lasted(void **state)
{
    (void)state;
    make_world(1);
    world.is_archive_behind = true;
    pass(LASTING_MS / 1000);
    assert_string_equal(world.received, "");
    pass(30);
    assert_string_equal(world.received, "A");
}

/* The others know only that its machine refuses connections. */
static void test_a_watcher_speaks_in_the_end_if_the_one_ahead_is_dead(void **state)
{
    unsigned seed = 1;

    (void)state;
    do {
        make_world(seed++);
    } while (world.n != 3 || !world.machines[0].has_watcher);
    world.machines[0].restart_s = UINT32_MAX;
    every_run_dies();
    assert_string_equal(world.received, "");
    pass(300);
    assert_string_equal(world.received, "A");
}

static void test_the_fullest_notice_comes_back_whole(void **state)
{
    static struct notice full, back;
    static char values[START_VALUES_SIZE];

    (void)state;
    full.ledger.decided = OUTBOX_MAX;
    while (message_append(&full.lone.message, "\"caf\xc3\xa9\"\\\n", 0)) {
    }
    full.lone.exists = true;
    for (unsigned i = 0; i < SUBJECTS_MAX; i++) {
        subjects_add(&full.active, UINT32_MAX - i);
        subjects_add(&full.ledger.told, i);
        full.ledger.outbox[i % OUTBOX_MAX] = full.lone.message;
    }
    for (; full.members.n < ROSTER_MAX; full.members.n++) {
        full.members.list[full.members.n] =
            (struct known_member){full.members.n + 1, true, true, "192.168.100.100:4001"};
    }
    notice_encode(&full, values);
    notice_decode(values, &back);
    assert_memory_equal(&full.ledger, &back.ledger, sizeof full.ledger);
    assert_string_equal(back.lone.message.text, full.lone.message.text);
    assert_int_equal(back.members.n, ROSTER_MAX);

    /* Another member may publish anything. */
    for (unsigned i = 0; i < 2000; i++) {
        size_t at = below(i % 2 ? 1500 : (unsigned)strlen(values));
        char former = values[at];

        values[at] = "\0\"\\9- "[below(6)];
        notice_decode(values, &back);
        assert_in_range(back.ledger.decided - back.ledger.delivered, 0, OUTBOX_MAX);
        values[at] = former;
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_message_arrives_once_and_in_order),
        cmocka_unit_test(test_nothing_is_sent_before_a_problem_has_lasted),
        cmocka_unit_test(test_a_watcher_speaks_in_the_end_if_the_one_ahead_is_dead),
        cmocka_unit_test(test_the_fullest_notice_comes_back_whole),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
