#include "tests/sim/points.h"

#include <stddef.h>

#include "tests/sim/client.h"
#include "tests/sim/faults.h"
#include "tests/sim/machine.h"
#include "tests/sim/sched.h"

#define BIT(fault) (1u << (fault))

const char *const points_scenes[POINTS_SCENES] = {"commits, checkpoints, snapshots", "killed processes come back",
    "earlier power losses", "leaders change, and are cut off", "members are replaced", "roles change"};

static const unsigned scene_faults[POINTS_SCENES] = {0, BIT(FAULT_CRASH), BIT(FAULT_POWER) | BIT(FAULT_WRITE),
    BIT(FAULT_TRANSFER) | BIT(FAULT_CUT), BIT(FAULT_REPLACE), BIT(FAULT_ROLE) | BIT(FAULT_CRASH)};

static struct point point;

void points_begin(const struct point *p)
{
    point = *p;
    chance_begin(1 + p->scene);
    client_habits = (struct client_habits){.think_ns = 10 * MS_NS, .write = 80, .hookless = 20, .bytes = 3000, .large = 2000,
        .cells = 20, .speculative = 30, .immediate = 30};
    machine_habits.clients = 1;
    faults_choose(scene_faults[p->scene], S_NS + (p->scene == 0 ? 0 : S_NS));
}

static void power_fails(void *arg)
{
    chance_begin(mix(point.change, point.variant));
    faults_last(point.variant % 2 == 0 ? arg : NULL);
}

void points_changed(void)
{
    if (world.running && !world.healing && task_machine() != NULL && ++tally()->changes == point.change) {
        event_at(0, power_fails, task_machine());
        task_yield();
    }
}
