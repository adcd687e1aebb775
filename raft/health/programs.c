#include "raft/health/programs.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <xxhash.h>

#include "raft/core/health_table.h"
#include "raft/health/slow_disk.h"
#include "raft/health/start_table.h"
#include "raft/replication/applier.h"
#include "raft/replication/catalog.h"
#include "raft/replication/submit.h"
#include "vfs/store/lock_info.h"
#include "vfs/util/clock.h"

#define FULL_BYTES ((uint64_t)8 << 20) /* two files of the log */
#define LONG_MS 1000U                  /* for a commit, or for holding a write lock */
#define LOAD_PAUSE_MS 5000U            /* between two chunks of a transaction that is still moving */
#define WORK_PAUSE_MS 2000U            /* between two pages of a transaction that is still growing */
#define WORK_MAX_MS 1800000U           /* after which it counts as an endless loop */

struct program {
    struct program_report report;
    uint64_t heard_ms;
};

struct programs {
    struct program all[PROGRAMS_MAX];
    uint64_t applied, applied_ms; /* the last index that was seen applied, and when it was first seen */
};

struct programs *programs_new(void)
{
    return calloc(1, sizeof(struct programs));
}

static bool is_known(const struct node *n, const struct program *p)
{
    return p->report.state != PROGRAM_GONE && node_now(n) - p->heard_ms < PROGRAM_SILENT_MS;
}

void programs_take_report(struct node *n, const struct program_report *report)
{
    struct program *place = NULL;

    for (struct program *p = n->programs->all; p < n->programs->all + PROGRAMS_MAX; p++) {
        /* A program keeps its own place. A new one gets the first that is free. */
        if (p->report.id == report->id || (place == NULL && !is_known(n, p))) {
            place = p;
        }
    }
    if (place != NULL) {
        *place = (struct program){.report = *report, .heard_ms = node_now(n)};
    }
}

/* ---- this member ---- */

static bool has_unusable_database(const struct node *n)
{
    for (unsigned i = 0; i < catalog_size(n); i++) {
        const struct catalog_row *row = catalog_at(n, i);

        if (row->dropped_at == 0 && (row->failure != NULL || (row->has_stand_in && !catalog_is_handed_out(n, row)))) {
            return true;
        }
    }
    return false;
}

static bool has_full_disk(const struct health_line *line)
{
    return line->disk_bytes != 0 && line->disk_free_bytes < FULL_BYTES;
}

/* Says why a program could not work on this member, if anything keeps it from that. */
static enum obstacle find_obstacle(struct node *n)
{
    struct health_line own;

    if (n->refusal == DUST_FULL || (health_table_fresh(n, n->self.id, &own) && has_full_disk(&own))) {
        return OBSTACLE_FULL_DISK;
    }
    if (has_unusable_database(n)) {
        return OBSTACLE_DATABASE;
    }
    return slow_disk_is_slow(n) ? OBSTACLE_SLOW_DISK : OBSTACLE_NONE;
}

/* Is the transaction that holds the write lock still growing, and not for so long that it counts as an endless loop? */
static bool is_at_work(const struct replica *r, const struct turn_holder *holder)
{
    uint64_t now = clock_ms();

    return now < lock_info_worked_ms(r->db->store) + WORK_PAUSE_MS && now - holder->since_ms < WORK_MAX_MS;
}

/* Fills in the advice on what delays writes on this member, so that `dust run` does not blame its program for that. */
static void describe_load(struct node *n, struct program_advice *a)
{
    struct programs *p = n->programs;

    if (p->applied != n->raft.last_applied) {
        p->applied = n->raft.last_applied;
        p->applied_ms = node_now(n);
    }
    a->commits = n->program_commits;
    a->delays_writes = !node_is_led(n);
    FOR_EACH_REPLICA (r, n) {
        struct turn_holder holder = turn_holder(&r->db->turn);

        /* A transaction in chunks counts only while entries keep being applied. */
        a->is_loaded |= applier_is_assembling(r) && node_now(n) - p->applied_ms < LOAD_PAUSE_MS;
        if (holder.grant != 0 && clock_ms() - holder.since_ms >= LONG_MS) {
            a->writer = (uint64_t)holder.process;
            a->is_loaded |= is_at_work(r, &holder);
        }
        a->delays_writes |= a->is_loaded || submit_longest_wait_ms(r) >= LONG_MS;
    }
}

/* Returns a lock's bits in the Bloom filters of a health line. Two of 32 bits, so another lock is seldom taken for this
 * one. */
static uint32_t lock_bits(const char *name)
{
    uint64_t hash = XXH3_64bits(name, strlen(name));

    return UINT32_C(1) << hash % 32 | UINT32_C(1) << hash / 32 % 32;
}

/* Sums up this member's programs in its health line: the locks that they use and wait for, and their highest state. */
void programs_summarize(struct node *n, struct health_line *line)
{
    for (const struct program *p = n->programs->all; p < n->programs->all + PROGRAMS_MAX; p++) {
        const struct program_report *r = &p->report;

        if (!is_known(n, p)) {
            continue;
        }
        line->used_locks |= r->has_lock && r->state != PROGRAM_FINISHED ? lock_bits(r->name) : 0;
        line->awaited_locks |= r->has_lock && r->is_candidate && r->state == PROGRAM_WAITING ? lock_bits(r->name) : 0;
        line->program_state = r->state > line->program_state ? r->state : line->program_state;
    }

    /* This is the lowest state of a known program, so all of them have finished. */
    if (line->program_state == PROGRAM_FINISHED) {
        line->flags |= HEALTH_LEAVING;
    }

    /* No holder should give up its lock for a member on which the program could not work. */
    if (line->awaited_locks != 0 && find_obstacle(n) != OBSTACLE_NONE) {
        line->awaited_locks = 0;
    }
}

/* Says why this member would not take the lock that the program waits for, or returns NULL. */
static const char *why_not_ready(struct node *n, const struct program_report *r)
{
    static const char *const obstacles[OBSTACLES] = {[OBSTACLE_DATABASE] = "a database is blocked or has failed there",
        [OBSTACLE_FULL_DISK] = "its disk is full",
        [OBSTACLE_SLOW_DISK] = "its disk is slow"};
    const char *obstacle = obstacles[find_obstacle(n)];

    if (obstacle != NULL || r->is_candidate) {
        return obstacle;
    }
    return r->restarts != 0 ? "its program keeps failing, or its files are not ready" : "its files are not ready";
}

void programs_publish(struct node *n, char values[START_VALUES_SIZE])
{
    uint64_t restarts = 0, age_ms = UINT64_MAX;
    const char *hindrance = NULL;

    for (const struct program *p = n->programs->all; p < n->programs->all + PROGRAMS_MAX; p++) {
        const struct program_report *r = &p->report;

        if (is_known(n, p) && r->restarts != 0) {
            restarts += r->restarts;
            age_ms = MIN(age_ms, r->restart_age_s * UINT64_C(1000) + 1);
        }
        if (is_known(n, p) && r->has_lock && r->state == PROGRAM_WAITING && hindrance == NULL) {
            hindrance = why_not_ready(n, r);
        }
    }
    (void)start_values_set_number(values, "restarts", (long long)restarts);
    (void)start_values_set_age(values, "restarted_ms", restarts != 0 ? age_ms : 0);
    (void)start_values_set(values, "not_ready", hindrance);
}

const char *program_state_name(enum program_state state)
{
    static const char *const states[PROGRAM_STATES] = {[PROGRAM_FINISHED] = "finished",
        [PROGRAM_WAITING] = "waiting",
        [PROGRAM_RUNNING] = "running",
        [PROGRAM_STOPPING] = "stopping",
        [PROGRAM_STARTING] = "starting",
        [PROGRAM_FAILING] = "failing",
        [PROGRAM_PAUSED] = "paused"};

    return states[state];
}

static const char *start_state_of(struct node *n, const struct program_report *r)
{
    bool is_ready = r->has_lock && r->is_candidate && r->state == PROGRAM_WAITING && find_obstacle(n) == OBSTACLE_NONE;

    return is_ready ? START_READY : program_state_name(r->state);
}

static bool is_program_of(const struct start_record *record, const struct program_report *r)
{
    return start_record_has(record, START_KIND, r->has_lock ? START_LOCK : START_SERVICE) &&
           start_record_has(record, START_NAME, r->name);
}

/* Copies this member's start records, and fills in the present state of each one's program. */
void programs_describe_starts(struct node *n, const struct start_records *stored, struct start_records *out)
{
    const struct program *all = n->programs->all;
    bool has_record[PROGRAMS_MAX] = {false};
    struct start_record record;

    out->size = 0;
    for (size_t offset = 0; start_records_next(stored, &offset, &record);) {
        enum program_state highest = PROGRAM_GONE;

        for (unsigned i = 0; i < PROGRAMS_MAX; i++) {
            bool is_match = is_known(n, &all[i]) && is_program_of(&record, &all[i].report);

            has_record[i] |= is_match;
            if (is_match && all[i].report.state > highest) {
                highest = all[i].report.state;
                record.field[START_STATE] = start_state_of(n, &all[i].report);
            }
        }
        (void)start_records_add(out, &record);
    }

    /* A program that has a lock but no record is listed too, as a job. */
    for (unsigned i = 0; i < PROGRAMS_MAX; i++) {
        const struct program_report *r = &all[i].report;

        if (is_known(n, &all[i]) && r->has_lock && !has_record[i]) {
            record = (struct start_record){
                {[START_KIND] = START_JOB, [START_NAME] = r->name, [START_STATE] = start_state_of(n, r)}};
            (void)start_records_add(out, &record);
        }
    }
}

/* ---- the other members ---- */

/* Fills in the advice that depends on the other members: whether one could take over the lock, and whether they are a
 * majority without this one. */
static void describe_others(struct node *n, const struct program_report *report, struct program_advice *a)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    uint32_t bits = lock_bits(report->name);
    unsigned voters = 0, staying = 0;

    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        bool is_up, is_leaving = health_table_has(n, s->id, HEALTH_LEAVING), votes = s->role == RAFT_VOTER;
        struct health_line line;

        voters += votes;
        if (s->id == n->self.id) {
            a->is_voter = votes;
            continue;
        }
        is_up = health_table_fresh(n, s->id, &line);
        staying += votes && is_up && !is_leaving;
        a->delays_writes |= is_up && (line.flags & HEALTH_WRITING) != 0 && line.write_lock_ms >= LONG_MS;
        a->others_may_come |= votes && !is_up && !is_leaving;
        a->others_use_lock |= is_up && report->has_lock && (line.used_locks & bits) == bits;
        a->has_successor |= is_up && report->has_lock && (line.awaited_locks & bits) == bits;
    }
    a->is_voter = a->is_voter && voters > 1;
    a->is_spared = staying > voters / 2;
}

struct program_advice programs_advise(struct node *n, const struct program_report *report)
{
    struct program_advice a = {.delays_writes = true};

    if (n->running && !n->stopping) {
        a.obstacle = find_obstacle(n);
        describe_load(n, &a);
        describe_others(n, report, &a);
    }
    return a;
}

/* Lists each of this member's programs, and then one summary for each other member. */
unsigned programs_list(struct node *n, struct program_row *out)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    struct health_line line;
    unsigned count = 0;

    for (const struct program *p = n->programs->all; p < n->programs->all + PROGRAMS_MAX; p++) {
        if (is_known(n, p)) {
            out[count++] = (struct program_row){.member = n->self.id, .is_self = true, .report = p->report};
        }
    }
    for (unsigned i = 0; i < conf->n && count < PROGRAM_ROWS_MAX; i++) {
        raft_id id = conf->servers[i].id;

        if (id != n->self.id && health_table_fresh(n, id, &line) && line.program_state != PROGRAM_GONE &&
            line.program_state < PROGRAM_STATES) {
            const char *values = start_table_values(n, id);
            struct program_row *row = &out[count++];

            *row = (struct program_row){.member = id,
                .report = {.state = (enum program_state)line.program_state,
                    .restarts = (uint32_t)start_number(values, "restarts"),
                    .restart_age_s = (uint32_t)(start_table_age_ms(n, &line, "restarted_ms") / 1000)}};

            /* The line is ahead of the record, and may already say that the member is ready. */
            if (line.program_state == PROGRAM_WAITING && line.awaited_locks == 0) {
                start_value(values, "not_ready", row->report.problem, sizeof row->report.problem);
            }
        }
    }
    return count;
}
