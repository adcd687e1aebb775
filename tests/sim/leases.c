/* See leases.h. */
#include "tests/sim/leases.h"

#include "tests/sim/faults.h"
#include "tests/sim/history.h"
#include "tests/sim/machine.h"
#include "tests/sim/sched.h"
#include "tests/sim/tenants_history.h"
#include "vfs/file/file.h"
#include "vfs/store/read_lease.h"

#define OFFSET_NS (1000 * S_NS)
#define DRIFT_PER_1000 30
#define FREEZES 2000 /* of 10,000 pauses */

struct clock {
    int drift;                     /* per 1,000, since `varied_ns` */
    uint64_t lost_ns;              /* in earlier freezes */
    uint64_t frozen_ns, thawed_ns; /* the last freeze */
    bool is_frozen;
};

/* What a member has last published in its first database. */
struct lease {
    unsigned life;
    uint64_t until_ms; /* 0: it holds none */
    uint64_t position;
};

static struct lease leases[MACHINES_MAX + 1];
static uint64_t acked_position;
static struct clock clocks[MACHINES_MAX + 1];
static uint64_t varied_ns;

/* A machine reads its clock only while it runs, so a freeze has ended then. */
static struct clock *running_clock(const struct machine *m)
{
    struct clock *c = &clocks[m->number];

    if (c->is_frozen) {
        c->is_frozen = false;
        c->thawed_ns = world.now_ns;
        c->lost_ns += c->thawed_ns - c->frozen_ns;
    }
    return c;
}

uint64_t leases_clock_ns(const struct machine *m)
{
    const struct clock *c;

    if (m == NULL) {
        return world.now_ns;
    }
    c = running_clock(m);
    return m->number * OFFSET_NS + varied_ns +
           (world.now_ns - varied_ns - c->lost_ns) * (uint64_t)(1000 + c->drift) / 1000;
}

uint64_t leases_real_ns(const struct machine *m, uint64_t ns)
{
    const struct clock *c = running_clock(m);
    uint64_t real_ns = c->drift < 0 ? ns * 1000 / (uint64_t)(1000 + c->drift) : ns;

    return world.now_ns - c->thawed_ns < real_ns ? real_ns + c->lost_ns : real_ns;
}

void leases_vary(void)
{
    varied_ns = world.now_ns;
    for (unsigned i = 1; i <= MACHINES_MAX; i++) {
        clocks[i].drift = (int)chance_below(2 * DRIFT_PER_1000 + 1) - DRIFT_PER_1000;
    }
}

void leases_paused(struct machine *m)
{
    struct clock *c = &clocks[m->number];

    if (!c->is_frozen && chance(FREEZES)) {
        say(1, "the clock of m%u stops too", m->number);
        cover(COVERED_FREEZE, true);
        c->is_frozen = true;
        c->frozen_ns = world.now_ns;
    }
}

static bool is_held(sqlite3 *db)
{
    sqlite3_file *file = NULL;

    sqlite3_file_control(db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&file);
    return file_of(file) != NULL && read_lease_is_held(file_of(file)->store);
}

bool leases_clock_has_stopped(const struct machine *m)
{
    const struct clock *c = &clocks[m->number];

    return c->is_frozen || (c->thawed_ns != 0 && world.now_ns <= c->thawed_ns + READ_LEASE_OVER_MS * MS_NS);
}

/* Clients read too seldom to meet every moment, so this stands for a read at each one that matters. */
static void check_holder(const struct machine *m)
{
    const struct lease *l = &leases[m->number];
    uint64_t position = l->position > m->position ? l->position : m->position;

    if (!m->up || l->life != m->life || leases_clock_has_stopped(m) || leases_clock_ns(m) / MS_NS >= l->until_ms) {
        return;
    }
    if (position < acked_position) {
        violation("m%u holds a read lease at version %llu, and the commit of version %llu has returned", m->number,
            (unsigned long long)position, (unsigned long long)acked_position);
    }
}

void leases_acked(uint64_t position)
{
    acked_position = position;
    for (unsigned i = 1; i <= n_machines; i++) {
        check_holder(&machines[i]);
    }
}

void __wrap_read_lease_publish(struct store *s, uint64_t word, bool is_alone);
void __real_read_lease_publish(struct store *s, uint64_t word, bool is_alone);

void __wrap_read_lease_publish(struct store *s, uint64_t word, bool is_alone)
{
    const struct machine *m = task_machine();
    struct lease *l = &leases[m->number];
    struct head_info head;

    __real_read_lease_publish(s, word, is_alone);
    if (acked_position == 0 || tenants_own(s)) {
        return;
    }
    *l = (struct lease){.life = m->life};
    if (read_lease_state(s) == READ_LEASE_HELD) {
        store_agreed(s, &head);
        (void)history_find(&head.id, &l->position);
        l->until_ms = word >> READ_LEASE_STATE_BITS;
        check_holder(m);
    }
}

void leases_count_read(sqlite3 *db)
{
    cover(is_held(db) ? COVERED_LEASED : COVERED_UNLEASED, true);
    if (faults_none_yet()) {
        cover(COVERED_CALM_READ, true);
        cover(COVERED_CALM_LEASED, is_held(db));
    }
}
