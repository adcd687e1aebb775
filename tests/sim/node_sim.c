/* node_sim - several members of a cluster in one process, in a simulated bad world.
 *
 * What runs is dust itself, from SQL to the log, with SQLite on top and libraft underneath. What is simulated is what
 * it stands on: threads, time and locks (sched.c), libuv (loop.c), nanomsg and the network (net.c), files and power
 * losses (files.c, posix.c, filevfs.c), chance (world.c). The calls are replaced when the
 * program is linked (--wrap). All threads of all machines are coroutines in one thread, and one generator of chance
 * decides which goes on, how long everything takes, and what goes wrong (faults.c): so a seed always gives the same
 * run.
 *
 * Clients (client.c) write and read through SQLite on every machine. What they see, and what every member puts into
 * effect, is held against one history (history.c).
 *
 * What is not simulated: several processors (a thread loses the processor only at a call that is replaced), the
 * kernel's ways of failing that nothing here draws, and libraft's and SQLite's own use of files and threads.
 *
 * The cluster is set up once; each seed then runs in a child process that begins with it. With --bootstrap, each seed
 * forms its own instead (bootstrap.c). See node_sim --help. */
#include <errno.h>
#include <signal.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/personality.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "ext/dust.h"
#include "tests/sim/bootstrap.h"
#include "tests/sim/client.h"
#include "tests/sim/faults.h"
#include "tests/sim/history.h"
#include "tests/sim/jobs.h"
#include "tests/sim/locks.h"
#include "tests/sim/tenants.h"
#include "tests/sim/machine.h"
#include "tests/sim/points.h"
#include "tests/sim/sched.h"
#include "tests/sim/waiting.h"

#define SEED_SECONDS 60 /* of processor time: a seed that takes longer is taken to hang */
#define SETUP_NS (60 * S_NS)

struct options {
    uint64_t seed_from, n_seeds;
    unsigned n_members, n_jobs, verbose;
    bool ci, bootstrap;
    uint64_t stop_after; /* that many have failed; 0: never */
    uint64_t *hashes;    /* of each seed's trace; NULL: not asked for */
    bool points;         /* power losses (points.h) after every `step`th change; a seed is one of them */
    uint64_t step;
    struct point point; /* of that scene; of this change and variant alone, if it is given */
};

static bool has_spares; /* the last two of five machines */

/* ---- setting up ---- */

static const char *random_name(void)
{
    return "simulated";
}

static uint32_t random_32(void)
{
    return (uint32_t)(chance64() >> 32);
}

static void random_buf(void *buf, size_t n)
{
    chance_bytes(buf, n);
}

static struct randombytes_implementation random_implementation = {
    .implementation_name = random_name, .random = random_32, .buf = random_buf};

static void on_log(void *ctx, int code, const char *text)
{
    (void)ctx;
    (void)code;
    if (task_machine() != NULL) {
        say(2, "m%u: log: %s", task_machine()->number, text);
    }
}

static bool all_open(void)
{
    for (unsigned i = 1; i <= n_machines; i++) {
        if (!machines[i].open) {
            return false;
        }
    }
    return true;
}

static void setup_run(void *arg)
{
    (void)arg;
    machine_found(&machines[1]);
    while (!machines[1].open) {
        task_sleep(10 * MS_NS);
    }
    for (unsigned i = 2; i <= n_machines; i++) {
        machine_start(&machines[i]);
        while (!machines[i].open) {
            task_sleep(10 * MS_NS);
        }
    }
    task_sleep(S_NS);
}

/* A cluster of n members, all well, whose threads are ready to go on. */
static void set_up(unsigned n, bool bootstrap, unsigned verbose, struct result *result)
{
    world.result = result;
    world.verbose = verbose;
    chance_begin(n);
    randombytes_set_implementation(&random_implementation);
    if (sodium_init() < 0 || sqlite3_config(SQLITE_CONFIG_SINGLETHREAD) != SQLITE_OK ||
        sqlite3_config(SQLITE_CONFIG_LOG, on_log, NULL) != SQLITE_OK || sqlite3_initialize() != SQLITE_OK ||
        sqlite3_vfs_register(files_vfs(), 1) != SQLITE_OK ||
        sqlite3_auto_extension((void (*)(void))sqlite3_dust_init) != SQLITE_OK) {
        fprintf(stderr, "node_sim: cannot set up SQLite\n");
        exit(2);
    }
    machines_init(n);
    machines[n].is_spare = machines[n - 1].is_spare = has_spares;
    if (waiting_is_measured) {
        waiting_set_up();
    }
    if (bootstrap) {
        return;
    }
    if (!sched_run(task_spawn(NULL, "setup", setup_run, NULL), world.now_ns + SETUP_NS) || !all_open()) {
        fprintf(stderr, "node_sim: the cluster does not come up\n");
        exit(2);
    }
}

static void spawn_clients(void)
{
    for (unsigned i = 1; i <= n_machines; i++) {
        for (unsigned k = 0; k < machine_habits.clients; k++) {
            client_spawn(&machines[i], k);
        }
        tenants_spawn(&machines[i]);
    }
}

static struct point point_of(const struct options *opt, uint64_t seed)
{
    struct point p = opt->point;

    if (opt->step != 0) {
        p.change = 1 + seed / POINTS_VARIANTS * opt->step;
        p.variant = (unsigned)(seed % POINTS_VARIANTS);
    }
    return p;
}

static void run_bootstrap(void *arg)
{
    (void)arg;
    bootstrap_run();
}

/* One seed, in the child process; ends it. */
static void run_seed(const struct options *opt, uint64_t seed, struct result *result)
{
    struct point p = point_of(opt, seed);

    world.result = result;
    world.verbose = opt->verbose;
    world.hash = seed;
    world.running = true;
    world.begun_ns = world.now_ns;
    chance_begin(seed);
    if (opt->bootstrap) {
        sched_run(task_spawn(NULL, "bootstrap", run_bootstrap, NULL), NEVER);
    }
    if (opt->points) {
        points_begin(&p);
    } else if (waiting_is_measured) {
        waiting_vary(seed);
    } else {
        faults_vary();
    }
    if (has_spares) {
        faults_leave_roles_to_spares();
    }
    if (tenants_are_used) {
        tenants_vary();
    }
    spawn_clients();
    sched_run(task_spawn(NULL, "faults", waiting_is_measured ? waiting_run : faults_run, NULL), NEVER);
}

/* ---- many seeds ---- */

struct totals {
    uint64_t n_seeds, n_violations, n_stuck, n_crashed;
    struct tally tally;
};

static void tally_add(struct tally *to, const struct tally *t)
{
    uint64_t *a = (uint64_t *)to;
    const uint64_t *b = (const uint64_t *)t;

    for (size_t i = 0; i < sizeof *t / sizeof *a; i++) {
        a[i] += b[i];
    }
}

#define N(x) (unsigned long long)(x)

static void tally_print(const struct tally *t)
{
    printf("# transactions: %llu acknowledged, %llu refused, %llu unknown (dust_outcome: %llu agreed, %llu void, %llu "
           "open); %llu in parts\n",
        N(t->acknowledged), N(t->refused), N(t->unknown), N(t->outcomes_agreed), N(t->outcomes_void),
        N(t->outcomes_open), N(t->in_parts));
    printf("# reads: %llu stale, %llu local, %llu fresh, %llu default, %llu linearizable, %llu in write "
           "transactions; %llu refused\n",
        N(t->reads[0]), N(t->reads[1]), N(t->reads[2]), N(t->reads[3]), N(t->reads[4]), N(t->reads_in_writes), N(t->reads_refused));
    coverage_print(t->covered);
    printf(
        "# faults: %llu kills, %llu power losses, %llu cuts, %llu one-way cuts, %llu connections reset, %llu pauses, "
        "%llu disk errors; of synchronous writes %llu failed, %llu cut short\n",
        N(t->crashes), N(t->power_losses), N(t->cuts), N(t->one_way_cuts), N(t->resets), N(t->pauses),
        N(t->disk_faults), N(t->failed_writes), N(t->writes_cut));
    printf("# membership: %llu elections, %llu transfers, %llu members replaced, %llu changes of role, %llu moves, "
           "%llu disks lost\n",
        N(t->elections), N(t->transfers), N(t->removals), N(t->roles), N(t->moves), N(t->lost_disks));
    printf("# %llu slow or hung disks, %llu closed ports; %llu spares ended as voters\n",
        N(t->sick_disks), N(t->closed_ports), N(t->spares_promoted));
    printf("# %llu versions, %llu checkpoints, %llu snapshots taken, %llu installed, pages fetched %llu times, %llu "
           "instances begun anew; the turn open at two members at once %llu times\n",
        N(t->versions), N(t->folds), N(t->snapshots), N(t->installs), N(t->pulls), N(t->loops - t->starts),
        N(t->double_turns));
    printf("# %llu s of virtual time, %llu slices\n", N(t->virtual_ms / 1000), N(t->slices));
}

struct run { /* of seeds */
    const struct options *opt;
    struct totals *totals;
};

static void seed_begins(void *ctx, uint64_t seed, void *result)
{
    run_seed(((struct run *)ctx)->opt, seed, result);
}

static uint64_t n_failed(const struct totals *t)
{
    return t->n_violations + t->n_stuck + t->n_crashed;
}

static const char *mode_flag(const struct options *opt)
{
    return opt->bootstrap        ? " --bootstrap"
           : locks_are_used      ? " --locks"
           : tenants_are_used    ? " --databases"
           : has_spares          ? " --spares"
           : waiting_is_measured ? " --waiting"
                                 : "";
}

static bool seed_ended(void *ctx, uint64_t seed, void *result, int status)
{
    const struct options *opt = ((struct run *)ctx)->opt;
    struct totals *totals = ((struct run *)ctx)->totals;
    struct result *o = result;

    if (WIFSIGNALED(status)) {
        bool hangs = WTERMSIG(status) == SIGPROF || WTERMSIG(status) == SIGALRM;

        snprintf(o->reason, sizeof o->reason, "%s (signal %d)", hangs ? "it hangs" : "it crashes", WTERMSIG(status));
        o->verdict = VERDICT_CRASHED;
    } else if (WEXITSTATUS(status) != 0 || o->verdict == VERDICT_NONE) {
        snprintf(o->reason, sizeof o->reason, "exit status %d", WEXITSTATUS(status));
        o->verdict = VERDICT_CRASHED;
    }
    totals->n_seeds++;
    totals->n_violations += o->verdict == VERDICT_VIOLATION;
    totals->n_stuck += o->verdict == VERDICT_STUCK;
    totals->n_crashed += o->verdict == VERDICT_CRASHED;
    tally_add(&totals->tally, &o->tally);
    if (waiting_is_measured) {
        waiting_collect(seed, o);
    }
    if (opt->hashes != NULL) {
        opt->hashes[seed - opt->seed_from] = o->hash;
    }
    if (o->verdict != VERDICT_PASSED) {
        struct point p = point_of(opt, seed);
        char which[80];

        snprintf(which, sizeof which, "--seeds %llu 1", N(seed));
        if (opt->points) {
            snprintf(which, sizeof which, "--point %u %llu %u", p.scene, N(p.change), p.variant);
        }
        printf("seed %llu: %s\n    again: node_sim --members %u%s %s --verbose\n", N(seed), o->reason, n_machines,
            mode_flag(opt), which);
    } else if (opt->verbose) {
        printf("seed %llu: passed, trace %016llx\n", N(seed), N(o->hash));
    }
    return opt->stop_after == 0 || n_failed(totals) < opt->stop_after;
}

static void run_seeds(const struct options *opt, struct totals *totals)
{
    struct run run = {.opt = opt, .totals = totals};

    *totals = (struct totals){0};
    jobs_run(&(struct jobs){.program = "node_sim",
        .seed_from = opt->seed_from,
        .n_seeds = opt->n_seeds,
        .at_once = opt->n_jobs,
        .seconds = SEED_SECONDS,
        .result_size = sizeof(struct result),
        .run = seed_begins,
        .ended = seed_ended,
        .ctx = &run});
    waiting_print();
}

/* ---- the fixed programme of the continuous tests ---- */

/* A cluster of n members is set up in a process of its own. */
static void run_part(const struct options *opt, struct totals *totals)
{
    struct totals *shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    int status = 0;
    pid_t pid;

    if (shared == MAP_FAILED || (fflush(NULL), pid = fork()) < 0) {
        perror("node_sim");
        exit(2);
    }
    if (pid == 0) {
        struct result setup = {0};

        set_up(opt->n_members, opt->bootstrap, 0, &setup);
        run_seeds(opt, shared);
        fflush(NULL);
        _exit(0);
    }
    if (waitpid(pid, &status, 0) != pid || !WIFEXITED(status) || WEXITSTATUS(status) != 0) {
        fprintf(stderr, "node_sim: the seeds could not be run\n");
        exit(2);
    }
    *totals = *shared;
    munmap(shared, sizeof *shared);
}

/* The power fails after every `step`th change of a disk, in each scene. */
static void run_points(const struct options *base, struct totals *sum)
{
    struct options opt = *base;
    struct totals t;
    uint64_t n_changes;

    *sum = (struct totals){0};
    opt.points = true;
    for (opt.point.scene = 0; opt.point.scene < POINTS_SCENES; opt.point.scene++) {
        opt.step = 0;
        opt.seed_from = 0;
        opt.n_seeds = 1;
        run_part(&opt, &t);
        n_changes = t.tally.changes;
        opt.step = base->step;
        opt.n_seeds = (n_changes + opt.step - 1) / opt.step * POINTS_VARIANTS;
        run_part(&opt, &t);
        printf("# %s: %llu changes of disks, %llu power losses, %llu wrong\n", points_scenes[opt.point.scene],
            N(n_changes), N(t.n_seeds), N(n_failed(&t)));
        fflush(stdout);
        sum->n_seeds += t.n_seeds;
        sum->n_violations += t.n_violations;
        sum->n_stuck += t.n_stuck;
        sum->n_crashed += t.n_crashed;
        tally_add(&sum->tally, &t.tally);
    }
}

struct report {
    unsigned n_passed, n_failed;
};

static void report(struct report *r, bool ok, const char *text)
{
    printf("%s - %s\n", ok ? "ok" : "not ok", text);
    fflush(stdout);
    r->n_passed += ok;
    r->n_failed += !ok;
}

/* Each of the two programmes runs one in so many of the seeds of the plan in run_ci(). With fewer than
 * those of --ci, no commit that only read uncommitted data fails, and coverage_complete() demands one. */
#define CI_SHARE 9
#define EXPLORE_SHARE 6
#define TWICE 200     /* seeds that are run again */
#define POINT_STEP 61 /* the power fails after every so many changes of a disk */
#define CI_POINT_STEP 241

static bool everything_met(const struct tally *t)
{
    return t->acknowledged > 0 && t->refused > 0 && t->unknown > 0 && t->outcomes_agreed > 0 && t->outcomes_void > 0 &&
           t->in_parts > 0 && t->reads[0] > 0 && t->reads[1] > 0 && t->reads[2] > 0 && t->reads[3] > 0 && t->reads[4] > 0 &&
           t->reads_refused > 0 && t->crashes > 0 && t->power_losses > 0 && t->cuts > 0 && t->one_way_cuts > 0 &&
           t->resets > 0 && t->pauses > 0 && t->disk_faults > 0 && t->transfers > 0 && t->removals > 0 &&
           t->moves > 0 && t->lost_disks > 0 && t->roles > 0 && t->elections > 0 && t->snapshots > 0 && t->installs > 0 && t->pulls > 0 &&
           t->bootstraps > 0 && t->loops > t->starts && t->failed_writes > 0 && t->writes_cut > 0 &&
           t->sick_disks > 0 && t->closed_ports > 0 && t->spares_promoted > 0;
}

static int run_ci(const struct options *base, unsigned share)
{
    static const struct {
        unsigned n_members;
        bool bootstrap;
        uint64_t n_seeds;
        bool *mode;
    } plan[] = {{3, false, 5400, NULL}, {3, false, 1500, &locks_are_used},
        {5, false, 700, NULL}, {5, false, 700, &locks_are_used}, {5, false, 700, &has_spares},
        {3, false, 1500, &tenants_are_used}, {5, false, 300, &tenants_are_used},
        {3, false, 400, &waiting_is_measured}, {5, false, 100, &waiting_is_measured},
        {3, true, 1500, NULL}, {5, true, 500, NULL}};
    uint64_t *hashes =
        mmap(NULL, 2 * TWICE * sizeof *hashes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    struct report r = {0};
    struct tally sum = {0};
    struct options opt = *base;
    struct totals t;
    time_t begun = time(NULL);
    uint64_t n_seeds = 0;
    char text[200];

    if (hashes == MAP_FAILED) {
        perror("node_sim: mmap");
        exit(2);
    }
    for (size_t i = 0; i < sizeof plan / sizeof plan[0]; i++) {
        opt.n_members = plan[i].n_members;
        opt.bootstrap = plan[i].bootstrap;
        locks_are_used = tenants_are_used = has_spares = waiting_is_measured = false;
        if (plan[i].mode != NULL) {
            *plan[i].mode = true;
        }
        opt.seed_from = jobs_first_seed();
        opt.n_seeds = (plan[i].n_seeds + share - 1) / share;
        run_part(&opt, &t);
        snprintf(text, sizeof text, "%u members%s: of %llu seeds %llu break a promise, %llu get stuck, %llu crash",
            opt.n_members, mode_flag(&opt), N(t.n_seeds),
            N(t.n_violations), N(t.n_stuck), N(t.n_crashed));
        report(&r, n_failed(&t) == 0, text);
        tally_add(&sum, &t.tally);
        n_seeds += opt.n_seeds;
    }
    opt = *base;
    opt.step = share == CI_SHARE ? CI_POINT_STEP : POINT_STEP;
    run_points(&opt, &t);
    snprintf(text, sizeof text, "the power fails after every %llu changes of a disk: of %llu times %llu are wrong",
        N(opt.step), N(t.n_seeds), N(n_failed(&t)));
    report(&r, n_failed(&t) == 0 && t.tally.power_losses >= t.n_seeds, text);
    opt = *base;
    opt.n_members = 3;
    opt.seed_from = jobs_first_seed();
    opt.n_seeds = TWICE / share;
    for (int i = 0; i < 2; i++) {
        opt.hashes = hashes + (size_t)i * TWICE;
        run_part(&opt, &t);
        tally_add(&sum, &t.tally);
    }
    snprintf(text, sizeof text, "%u seeds run twice give the same traces", TWICE / share);
    report(&r, memcmp(hashes, hashes + TWICE, TWICE * sizeof *hashes) == 0 && hashes[0] != 0, text);
    tally_print(&sum);
    report(&r, everything_met(&sum), "every kind of fault, of answer and of way to catch up was met");
    report(&r, coverage_complete(sum.covered), "every kind of read occurred");
    report(&r, 100 * sum.covered[COVERED_CALM_LEASED] >= 95 * sum.covered[COVERED_CALM_READ],
        "at least 95% of the default reads without a fault had a lease");
    printf("# %llu seeds in %lld s\n", N(n_seeds + 2 * opt.n_seeds), (long long)(time(NULL) - begun));
    printf("%u passed, %u failed, 0 skipped\n", r.n_passed, r.n_failed);
    return r.n_failed == 0 ? 0 : 1;
}

/* ---- command line ---- */

static int usage(FILE *to, int status)
{
    fprintf(to,
        "usage: node_sim [--seeds FROM COUNT] [--members 3|5] [--jobs J] [--stop-after N]\n"
        "                [--bootstrap | --locks | --databases | --spares | --waiting] [--verbose] [--verbose]\n"
        "       node_sim --points STEP | --point SCENE CHANGE VARIANT [the same]\n"
        "       node_sim --ci | --explore [--jobs J]\n"
        "\n"
        "Runs a cluster through COUNT simulations; or through scenes in which the power fails after every STEPth\n"
        "change of a disk (points.h), or after one. --stop-after: that many have failed.\n"
        "--bootstrap: each cluster forms by bootstrap_expect, under faults.\n"
        "--locks: the clients take a named lock from each other, and write under it.\n"
        "--databases: other clients create, import, use, replace, rename and drop added databases.\n"
        "--spares: five members, of which two are spares.\n"
        "--waiting: one fault in each seed, and a bound on the time without a commit.\n"
        "--verbose: what happens in each; twice: every transaction, and what dust logs. Exit status 0: none\n"
        "failed; 1: otherwise; 2: the simulation itself could not be run.\n");
    return status;
}

static bool number(const char *text, uint64_t *n)
{
    char *end;

    if (text == NULL || *text < '0' || *text > '9') {
        return false;
    }
    errno = 0;
    *n = strtoull(text, &end, 10);
    return errno == 0 && *end == '\0';
}

/* Addresses are to be the same in every run. */
static void without_chance_in_addresses(char **argv, bool prints_hashes)
{
    int p = personality(0xffffffff);

    if (p != -1 && (p & ADDR_NO_RANDOMIZE) == 0 && personality((unsigned long)p | ADDR_NO_RANDOMIZE) != -1) {
        /* libraft leaves the padding of a configuration entry uninitialized, and the trace covers every byte sent. So have
         * malloc fill new memory with a constant, which it does only without its per-thread cache. That is slow. */
        if (prints_hashes) {
            setenv("GLIBC_TUNABLES", "glibc.malloc.tcache_count=0:glibc.malloc.perturb=165", 1);
        }
        execv("/proc/self/exe", argv);
    }
}

int main(int argc, char **argv)
{
    unsigned share = 0;
    struct options opt = {.seed_from = 1, .n_seeds = 100, .n_members = 3};
    struct result *setup;
    struct totals t;
    uint64_t n;

    for (int i = 1; i < argc; i++) {
        const char *arg = argv[i], *value = i + 1 < argc ? argv[i + 1] : NULL;

        if (strcmp(arg, "--seeds") == 0 && number(value, &opt.seed_from) && i + 2 < argc &&
            number(argv[i + 2], &opt.n_seeds)) {
            i += 2;
        } else if (strcmp(arg, "--points") == 0 && number(value, &opt.step) && opt.step > 0) {
            opt.points = true;
            i++;
        } else if (strcmp(arg, "--point") == 0 && number(value, &n) && n < POINTS_SCENES && i + 3 < argc &&
                   number(argv[i + 2], &opt.point.change)) {
            opt.points = true;
            opt.point.scene = (unsigned)n;
            opt.point.variant = (unsigned)strtoul(argv[i + 3], NULL, 10);
            opt.n_seeds = 1;
            i += 3;
        } else if (strcmp(arg, "--members") == 0 && number(value, &n) && (n == 3 || n == 5)) {
            opt.n_members = (unsigned)n;
            i++;
        } else if (strcmp(arg, "--jobs") == 0 && number(value, &n) && n > 0 && n <= JOBS_MAX) {
            opt.n_jobs = (unsigned)n;
            i++;
        } else if (strcmp(arg, "--stop-after") == 0 && number(value, &opt.stop_after)) {
            i++;
        } else if (strcmp(arg, "--locks") == 0) {
            locks_are_used = true;
        } else if (strcmp(arg, "--databases") == 0) {
            tenants_are_used = true;
        } else if (strcmp(arg, "--spares") == 0) {
            has_spares = true;
        } else if (strcmp(arg, "--waiting") == 0) {
            waiting_is_measured = true;
        } else if (strcmp(arg, "--bootstrap") == 0) {
            opt.bootstrap = true;
        } else if (strcmp(arg, "--verbose") == 0) {
            opt.verbose++;
        } else if (strcmp(arg, "--ci") == 0) {
            share = CI_SHARE;
        } else if (strcmp(arg, "--explore") == 0) {
            share = EXPLORE_SHARE;
        } else if (strcmp(arg, "--help") == 0) {
            return usage(stdout, 0);
        } else {
            return usage(stderr, 2);
        }
    }
    opt.ci = share != 0;
    opt.n_members = has_spares ? 5 : opt.n_members;
    without_chance_in_addresses(argv, opt.verbose != 0);
    if (opt.n_jobs == 0) {
        long cpus = opt.ci ? sysconf(_SC_NPROCESSORS_ONLN) : 1;

        opt.n_jobs = cpus < 1 ? 1 : cpus > JOBS_MAX ? JOBS_MAX : (unsigned)cpus;
    }
    if (opt.ci) {
        return run_ci(&opt, share);
    }
    if (opt.step != 0) {
        run_points(&opt, &t);
        printf("%llu power losses, %u members: %llu break a promise, %llu get stuck, %llu crash\n", N(t.n_seeds),
            opt.n_members, N(t.n_violations), N(t.n_stuck), N(t.n_crashed));
        return n_failed(&t) == 0 ? 0 : 1;
    }
    setup = calloc(1, sizeof *setup);
    set_up(opt.n_members, opt.bootstrap, opt.verbose > 3 ? opt.verbose : 0, must(setup));
    run_seeds(&opt, &t);
    tally_print(&t.tally);
    printf("%llu seeds, %u members: %llu break a promise, %llu get stuck, %llu crash\n", N(t.n_seeds), opt.n_members,
        N(t.n_violations), N(t.n_stuck), N(t.n_crashed));
    return n_failed(&t) == 0 ? 0 : 1;
}
