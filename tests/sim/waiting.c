#include "tests/sim/waiting.h"

#include <stdio.h>

#include "tests/sim/client.h"
#include "tests/sim/faults.h"
#include "tests/sim/machine.h"
#include "tests/sim/net.h"
#include "tests/sim/sched.h"

#define FLUSH_NS (3 * MS_NS)
#define BEFORE_NS (3 * S_NS)
#define RECOVERY_NS (5 * S_NS)
#define AFTER_NS (10 * S_NS)
#define SHARED_NS (600 * S_NS)
#define SHARED_GAP_NS (120 * S_NS)
#define GAP_NS (5 * S_NS)

enum kind {
    KILL,
    POWER,
    PAUSE,
    CUT,
    CLOSED_PORT,
    SLOW_DISK,
    SLUGGISH_DISK,
    HUNG_DISK,
    DISK_ERRORS,
    SHARED_DISK,
    KINDS
};

static const char *const names[KINDS] = {"process killed", "power lost", "process paused", "cut off", "port closed",
    "flushes of 2 s", "flushes of 100 ms", "disk hangs", "disk fails", "all disks slow"};

bool waiting_is_measured;

static struct {
    enum kind kind;
    bool hits_leader;
    const struct machine *victim; /* NULL in SHARED_DISK */
    uint64_t commits, last_ns, longest_ns;
} run;

static uint64_t longest_ms[KINDS][2], seeds[KINDS][2];

static enum kind kind_of(uint64_t seed)
{
    return (enum kind)(seed / 2 % KINDS);
}

void waiting_set_up(void)
{
    machine_habits.election_ms = 1000;
    machine_habits.timeout_ms = 10000;
}

void waiting_vary(uint64_t seed)
{
    run.kind = kind_of(seed);
    run.hits_leader = seed % 2 != 0;
    faults_choose(0, 0);
    client_habits = (struct client_habits){.think_ns = 150 * MS_NS, .write = 100, .bytes = 300, .immediate = 100};
    client_habits.think_ns *= run.kind == SHARED_DISK ? 4 : 1;
    machine_habits.clients = 2;
    for (unsigned i = 1; i <= n_machines; i++) {
        machines[i].flush_ns = FLUSH_NS;
    }
}

static void note_gap(void)
{
    run.longest_ns = world.now_ns - run.last_ns > run.longest_ns ? world.now_ns - run.last_ns : run.longest_ns;
}

void waiting_note_commit(const struct machine *m)
{
    if (m != run.victim) {
        note_gap();
        run.last_ns = world.now_ns;
        run.commits++;
    }
}

static uint64_t commits_a_minute(uint64_t ns)
{
    run.commits = 0;
    task_sleep(ns);
    return run.commits * 60 * S_NS / ns;
}

static struct machine *choose_victim(void)
{
    for (;; task_sleep(MS_NS)) {
        struct machine *m = &machines[1 + chance_below(n_machines)];

        if (machine_leads(m) == run.hits_leader) {
            return m;
        }
    }
}

static void strike(struct machine *m)
{
    say(1, "m%u: %s", m->number, names[run.kind]);
    if (run.kind == KILL || run.kind == POWER) {
        machine_crash(m, run.kind == POWER);
    }
    m->paused_ns = run.kind == PAUSE ? NEVER : 0;
    m->failing = run.kind == DISK_ERRORS ? 10000 : 0;
    m->flush_ns = run.kind == SLOW_DISK       ? 2 * S_NS
                  : run.kind == SLUGGISH_DISK ? 100 * MS_NS
                  : run.kind == HUNG_DISK     ? NEVER
                                              : FLUSH_NS;
    for (unsigned i = 1; run.kind == CUT && i <= n_machines; i++) {
        net_cut(i, m->number, i != m->number);
        net_cut(m->number, i, i != m->number);
    }
    if (run.kind == CLOSED_PORT) {
        net_close_port(m->number);
    }
}

static void one_fault(void)
{
    struct machine *victim = choose_victim();
    uint64_t before, after;

    run.victim = victim;
    before = commits_a_minute(BEFORE_NS);
    run.longest_ns = 0;
    strike(victim);
    task_sleep(RECOVERY_NS);
    after = commits_a_minute(AFTER_NS);
    if (after < before / 2) {
        stuck("%s: the healthy members commit %llu times a minute, and did %llu times", names[run.kind],
            (unsigned long long)after, (unsigned long long)before);
    }
}

/* Every other such seed has the quick disks on which the event loop flushes the log itself. */
static void shared_disk(void)
{
    static const uint64_t flushes_ms[] = {50, 300, 1000, 2000};
    uint64_t flush_ns = flushes_ms[chance_below(4)] * MS_NS, elections;

    for (unsigned i = 1; i <= n_machines && run.hits_leader; i++) {
        machines[i].flush_ns = 0;
    }
    task_sleep(BEFORE_NS);
    say(1, "all flushes take about %llu ms", (unsigned long long)(flush_ns / MS_NS));
    elections = tally()->elections;
    for (unsigned i = 1; i <= n_machines; i++) {
        machines[i].flush_ns = flush_ns;
    }
    task_sleep(flush_ns >= S_NS && chance(3000) ? SHARED_NS : SHARED_NS / 10);
    if (tally()->elections > elections + 1) {
        stuck("the leader has changed %llu times, although all disks are equally slow",
            (unsigned long long)(tally()->elections - elections));
    }
    run.hits_leader = true;
    machine_crash(choose_victim(), true);
    task_sleep(SHARED_GAP_NS + S_NS);
}

void waiting_run(void *arg)
{
    run.last_ns = world.now_ns;
    task_sleep(S_NS + chance_below(S_NS));
    faults_note_one();
    if (run.kind == SHARED_DISK) {
        shared_disk();
    } else {
        one_fault();
    }
    note_gap();
    world.result->longest_wait_ms = run.longest_ns / MS_NS;
    if (run.longest_ns > (run.kind == SHARED_DISK ? SHARED_GAP_NS : GAP_NS)) {
        stuck("%s: no commit on a healthy member for %llu ms", names[run.kind],
            (unsigned long long)(run.longest_ns / MS_NS));
    }
    faults_run(arg);
}

void waiting_collect(uint64_t seed, const struct result *result)
{
    uint64_t *longest = &longest_ms[kind_of(seed)][seed % 2];

    *longest = result->longest_wait_ms > *longest ? result->longest_wait_ms : *longest;
    seeds[kind_of(seed)][seed % 2]++;
}

void waiting_print(void)
{
    for (enum kind k = 0; k < KINDS; k++) {
        if (seeds[k][0] + seeds[k][1] != 0) {
            printf("# longest wait for a commit, %-17s: %5llu ms on a follower, %5llu ms on the leader\n", names[k],
                (unsigned long long)longest_ms[k][0], (unsigned long long)longest_ms[k][1]);
        }
    }
}
