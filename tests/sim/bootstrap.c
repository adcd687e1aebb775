/* All machines start at random times with the same parameters, under kills, power losses and cut links. Each member
 * writes a row as soon as it is up. In some seeds one machine has a database already, and in some one loses its disk.
 *
 *   - Only one cluster ever has a member that is up, and so only one acknowledges a write.
 *   - Once the faults end, all machines become members of it, and each has every acknowledged row. */
#include "tests/sim/bootstrap.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ext/member/registry.h"
#include "raft/core/state.h"
#include "tests/sim/client.h"
#include "tests/sim/machine.h"
#include "tests/sim/net.h"
#include "tests/sim/sched.h"

#define FORM_NS (120 * S_NS)
#define ROWS_MAX 1024
#define TEXT_SIZE 640

static struct {
    unsigned expect;
    unsigned with_data; /* the machine that had a database at the start, and has not lost it; 0: none */
    bool may_lose_disk;
    struct vid cluster; /* of the first member that was up */
    bool acknowledged[ROWS_MAX];
    unsigned n_rows;
    bool written[MACHINES_MAX + 1]; /* in this life of the machine */
    unsigned tasks;                 /* of run_on, that have not ended */
    struct state state;
} forming;

static void check_cluster(const struct machine *m)
{
    struct hosted *h = registry_find(m->path, (int)strlen(m->path));
    const struct node *n = h->node;

    if (vid_none(&forming.cluster)) {
        forming.cluster = n->self.cluster;
    } else if (!vid_equal(&forming.cluster, &n->self.cluster)) {
        violation("m%u is up as a member of a second cluster", m->number);
    }
}

static void write_row(struct machine *m, sqlite3 *db)
{
    char sql[128];

    while (!forming.written[m->number]) {
        unsigned row = forming.n_rows++;

        if (row >= ROWS_MAX) {
            stuck("m%u cannot write to the new cluster: %s", m->number, sqlite3_errmsg(db));
        }
        snprintf(sql, sizeof sql,
            "BEGIN IMMEDIATE; CREATE TABLE IF NOT EXISTS born(k); INSERT INTO born VALUES(%u); COMMIT", row);
        if (sqlite3_exec(db, sql, NULL, NULL, NULL) == SQLITE_OK) {
            forming.acknowledged[row] = forming.written[m->number] = true;
        } else {
            sqlite3_exec(db, "ROLLBACK", NULL, NULL, NULL);
            task_sleep(500 * MS_NS);
        }
    }
}

/* The process's first thread. */
static void boot(void *arg)
{
    struct machine *m = arg;
    char parameters[512], error[TEXT_SIZE];
    sqlite3 *db;

    for (;;) {
        size_t n = (size_t)machine_parameters(m, parameters, sizeof parameters);

        n += (size_t)snprintf(parameters + n, sizeof parameters - n,
            "&bootstrap_expect=%u&join_timeout=%u&bind=%s&join=", forming.expect, chance(5000) ? 0U : 1500U,
            m->address);
        for (unsigned i = 1; i <= n_machines; i++) {
            n +=
                (size_t)snprintf(parameters + n, sizeof parameters - n, "%s%s", i == 1 ? "" : ",", machines[i].address);
        }
        if (client_open(m, parameters, &db, error, sizeof error) == SQLITE_OK) {
            break;
        }
        say(1, "m%u cannot come up: %s", m->number, error);
        task_sleep(chance_between(50 * MS_NS, 500 * MS_NS));
    }
    check_cluster(m);
    machine_is_up(m, db);
    say(1, "m%u is up as member %llu", m->number, (unsigned long long)m->id);
    write_row(m, db);
    sqlite3_close(db);
}

static void start(void *arg)
{
    struct machine *m = arg;

    if (world.forming && !m->up) {
        m->up = true;
        m->life++;
        m->started_ns = world.now_ns;
        forming.written[m->number] = false;
        say(1, "m%u starts", m->number);
        task_spawn(m, "boot", boot, m);
    }
}

/* ---- faults ---- */

static bool has_file(struct machine *m, const char *name)
{
    char path[FILES_PATH_MAX];
    size_t size;

    snprintf(path, sizeof path, "%s-dust/%s", m->path, name);
    return files_content(m, path, &size) != NULL;
}

/* Often one that is a member of a cluster which is still forming. */
static struct machine *victim(void)
{
    unsigned first = (unsigned)chance_below(n_machines);

    for (unsigned i = 0; i < n_machines && chance(8000); i++) {
        struct machine *m = &machines[1 + (first + i) % n_machines];

        if (has_file(m, "member") && has_file(m, "bootstrap")) {
            return m;
        }
    }
    return &machines[1 + first];
}

static void crash(struct machine *m)
{
    bool loses_disk = forming.may_lose_disk && has_file(m, "member") && chance(5000);

    machine_crash(m, chance(5000));
    if (loses_disk) {
        forming.may_lose_disk = false;
        forming.with_data = forming.with_data == m->number ? 0 : forming.with_data;
        tally()->lost_disks++;
        machine_wipe(m);
    }
    event_at(world.now_ns + chance_between(10 * MS_NS, chance(8000) ? 400 * MS_NS : 3 * S_NS), start, m);
}

static void cut_links(void)
{
    unsigned side = (unsigned)chance_below(1U << n_machines) << 1;
    bool one_way = chance(3000);

    say(1, "links are cut (%x)", side);
    for (unsigned a = 1; a <= n_machines; a++) {
        for (unsigned b = 1; b <= n_machines; b++) {
            if ((side >> a & 1U) != (side >> b & 1U) && (!one_way || (side >> a & 1U) != 0)) {
                net_cut(a, b, true);
            }
        }
    }
}

static void bad_times(void)
{
    uint64_t until = world.now_ns + chance_between(2, 7) * S_NS, pause_ns = chance(5000) ? 300 * MS_NS : S_NS;

    while (world.now_ns < until) {
        struct machine *m;

        task_sleep(chance_between(MS_NS, pause_ns));
        m = victim();
        if (chance(4000)) {
            net_heal_all();
        } else if (chance(3000)) {
            cut_links();
        } else if (m->up) {
            crash(m);
        }
    }
    say(1, "the faults of the bootstrap are over");
    net_heal_all();
}

/* ---- before and after ---- */

static void run_on(struct machine *m, void (*run)(void *arg))
{
    uint64_t until = world.now_ns + FORM_NS;

    forming.tasks = 1;
    task_spawn(m, "bootstrap", run, m);
    while (forming.tasks != 0) {
        if (world.now_ns > until) {
            stuck("m%u does not respond after the bootstrap", m->number);
        }
        task_sleep(10 * MS_NS);
    }
}

/* The first connection of the program registers the VFS. */
static void load_dust(void *arg)
{
    sqlite3 *db;

    (void)arg;
    sqlite3_open(":memory:", &db);
    sqlite3_close(db);
    forming.tasks--;
}

static void make_database(void *arg)
{
    struct machine *m = arg;
    sqlite3 *db;

    if (sqlite3_open_v2(m->path, &db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, "sim") != SQLITE_OK ||
        sqlite3_exec(db, "PRAGMA page_size=1024; PRAGMA synchronous=EXTRA; CREATE TABLE old AS SELECT 1 AS k", NULL,
            NULL, NULL) != SQLITE_OK) {
        stuck("cannot make a database: %s", sqlite3_errmsg(db));
    }
    sqlite3_close(db);
    forming.tasks--;
}

static sqlite3 *open_member(struct machine *m)
{
    char error[TEXT_SIZE];
    sqlite3 *db;

    while (client_open(m, "consistency=linearizable", &db, error, sizeof error) != SQLITE_OK) {
        task_sleep(100 * MS_NS);
    }
    return db;
}

static void make_tables(void *arg)
{
    sqlite3 *db = open_member(arg);

    sqlite3_busy_timeout(db, 30000);
    client_make_tables(db, &forming.state);
    sqlite3_close(db);
    forming.tasks--;
}

static void expect_row(const struct machine *m, sqlite3 *db, const char *table, unsigned row)
{
    char sql[64], text[TEXT_SIZE];

    snprintf(sql, sizeof sql, "SELECT count(*) FROM %s WHERE k = %u", table, row);
    if (!client_ask(db, sql, text, sizeof text) || strcmp(text, "1") != 0) {
        violation("m%u lacks row %u of the table %s after the bootstrap: %s", m->number, row, table, text);
    }
}

/* The checkpoint keeps a restart from applying versions that the history does not have. */
static void check_member(void *arg)
{
    struct machine *m = arg;
    sqlite3 *db = open_member(m);
    char text[TEXT_SIZE];
    struct vid head;

    for (unsigned row = 0; row < forming.n_rows; row++) {
        if (forming.acknowledged[row]) {
            expect_row(m, db, "born", row);
        }
    }
    if (forming.with_data != 0) {
        expect_row(m, db, "old", 1);
    }
    if (!client_ask(db, "SELECT dust_checkpoint()", text, sizeof text) || !vid_parse(&head, text)) {
        stuck("m%u cannot be checkpointed after the bootstrap: %s", m->number, text);
    }
    if (m->number == n_machines) {
        history_begin(&head, &forming.state);
    }
    sqlite3_close(db);
    forming.tasks--;
}

void bootstrap_run(void)
{
    uint64_t until;

    world.forming = true;
    machines[1].up = true;
    run_on(&machines[1], load_dust);
    machines[1].up = false;
    forming.expect = chance(6000) ? n_machines : (unsigned)chance_between(1, n_machines);
    /* With fewer expected than listed, the others could be enough for a cluster, and so could the members they miss. */
    forming.may_lose_disk = forming.expect == n_machines && chance(6000);
    if (forming.expect == n_machines && chance(4000)) {
        forming.with_data = 1 + (unsigned)chance_below(n_machines);
        machines[forming.with_data].up = true;
        run_on(&machines[forming.with_data], make_database);
        machines[forming.with_data].up = false;
    }
    say(1, "bootstrap_expect=%u; the database is on m%u", forming.expect, forming.with_data);
    for (unsigned i = 1; i <= n_machines; i++) {
        event_at(world.now_ns + chance_below(chance(7000) ? 300 * MS_NS : 4 * S_NS), start, &machines[i]);
    }
    bad_times();
    until = world.now_ns + FORM_NS;
    for (unsigned i = 1; i <= n_machines; i++) {
        while (!machines[i].up || !forming.written[i]) {
            if (world.now_ns > until) {
                stuck("m%u does not become a member after the faults of the bootstrap", i);
            }
            task_sleep(20 * MS_NS);
        }
    }
    task_sleep(3 * S_NS); /* for the last ones to become voters */
    run_on(&machines[1], make_tables);
    for (unsigned i = 1; i <= n_machines; i++) {
        run_on(&machines[i], check_member);
    }
    world.forming = false;
    tally()->bootstraps++;
}
