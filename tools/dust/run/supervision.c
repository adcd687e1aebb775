#include "tools/dust/run/supervision.h"

#include <assert.h>

#include "vfs/util/numbers.h"

#define ELAPSED_MAX_MS 1000U /* more means that this process stood still too */
#define CHECK_MIN_MS 1000U
#define CHECK_MS 5000U     /* with the default health timeout */
#define UNANSWERED_MS 800U /* a check that fails sooner has had an answer */
#define START_DOUBLINGS_MAX 3U
#define STEADY_MS 60000U /* a run of this length ends the back-off */
#define WORKED_MS 5000U
#define BACK_OFF_MS 1000U
#define BACK_OFF_MAX_MS 30000U
#define BACK_OFF_DOUBLINGS_MAX 5U
#define PASS_ON_MS 2000U /* for another member to take the lock */
#define DOUBTFUL_RUNS 2U
#define DOUBT_S 600U
#define OBSTRUCTED_MS 3000U
#define SLOW_DISK_MS 10000U
#define SETTLING_FACTOR 3U /* times as long as the transaction took */
#define LOAD_MAX_MS 100000U
#define OBSTRUCTED_RELUCTANCE_MS 10000U
#define UNSTEADY_RELUCTANCE_MS 400U

uint64_t supervision_check_timeout_ms(uint64_t health_timeout_ms)
{
    return most(health_timeout_ms * CHECK_MS / FAILING_MS, CHECK_MIN_MS);
}

void supervision_begin_run(struct supervision *s)
{
    *s = (struct supervision){.has_check = s->has_check,
        .restarts = s->restarts,
        .health_timeout_ms = s->health_timeout_ms,
        .short_runs = s->short_runs,
        .failed_starts = s->failed_starts,
        .state = s->has_check ? PROGRAM_STARTING : PROGRAM_RUNNING};
}

/* Judges a program that has not passed its check yet. The limit doubles after each failed start, so that a long
 * migration is not cut short for ever. */
static enum verdict judge_start(struct supervision *s, uint64_t counted_ms)
{
    assert(s->has_check && s->state != PROGRAM_RUNNING); /* it may have been failing while it was stopped */
    s->state = PROGRAM_STARTING;
    s->failing_ms = 0;
    s->starting_ms += counted_ms;
    if (s->starting_ms < most(START_MS, s->health_timeout_ms) << least(s->failed_starts, START_DOUBLINGS_MAX)) {
        return VERDICT_KEEP;
    }
    s->failed_starts++;
    return VERDICT_NEVER_STARTED;
}

/* Updates the state from the health check, and decides whether the program has been failing for too long. */
static enum verdict judge_health(struct supervision *s, const struct observation *o, uint64_t elapsed_ms)
{
    bool is_excused = !o->is_stopped && (o->advice.delays_writes || o->is_kept_waiting || s->finishing_ms != 0);
    bool is_busy;

    /* A program counts as busy for one health timeout after each commit, and then gets longer to recover. */
    s->busy_ms -= least(s->busy_ms, elapsed_ms);
    if (o->has_committed) {
        s->busy_ms = s->health_timeout_ms;
    }

    /* A program that answers at once with an error is not too busy to answer. The check itself may cause commits. */
    is_busy = s->busy_ms != 0 && !o->is_stopped && o->check.took_ms >= UNANSWERED_MS;
    if (!o->is_stopped && o->check.is_known && o->check.passes) {
        s->state = PROGRAM_RUNNING;
        s->has_passed = true;
        s->failed_starts = 0;
        s->failing_ms = 0;
        return VERDICT_KEEP;
    }
    if (!o->is_stopped && !s->has_passed) {
        return judge_start(s, is_excused ? 0 : elapsed_ms);
    }
    if (s->state != PROGRAM_FAILING && !o->is_stopped) { /* it has been failing since that check began */
        elapsed_ms = least(o->check.took_ms, supervision_check_timeout_ms(s->health_timeout_ms));
    }
    s->state = PROGRAM_FAILING;

    /* Time in which the program may be waiting for dust does not count against it. */
    s->failing_ms += is_excused ? 0 : elapsed_ms;
    return s->failing_ms >= s->health_timeout_ms * (is_busy ? BUSY_FACTOR : 1) ? VERDICT_HUNG : VERDICT_KEEP;
}

/* Judges the program by its health check, if it has one, and by whether it can still write. */
static enum verdict judge_program(struct supervision *s, const struct observation *o, uint64_t elapsed_ms)
{
    enum verdict verdict = VERDICT_KEEP;

    if (s->has_check) {
        verdict = judge_health(s, o, elapsed_ms);
    } else {
        s->state = PROGRAM_RUNNING;
    }
    if (!o->is_stuck) {
        s->stuck_ms = 0;
        return verdict;
    }

    /* A stuck program is failing even if it passes its check, which may only read. */
    s->state = PROGRAM_FAILING;
    s->stuck_ms += elapsed_ms;
    return s->restarts && s->stuck_ms >= STUCK_MS ? VERDICT_STUCK : verdict;
}

/* Decides whether an obstacle on this member has lasted long enough to pass the lock to another. */
static enum verdict judge_member(struct supervision *s, const struct observation *o, uint64_t elapsed_ms)
{
    bool is_slow = o->advice.obstacle == OBSTACLE_SLOW_DISK;

    /* A large transaction makes any disk slow, also while it is checkpointed afterwards. */
    if (o->advice.obstacle == OBSTACLE_NONE || (is_slow && s->settling_ms != 0)) {
        s->obstructed_ms = 0;
        return VERDICT_KEEP;
    }
    s->obstructed_ms += elapsed_ms;
    return s->obstructed_ms >= (is_slow ? SLOW_DISK_MS : OBSTRUCTED_MS) && o->advice.has_successor ? VERDICT_OBSTRUCTED
                                                                                                   : VERDICT_KEEP;
}

/* Updates the allowance after a large transaction. It grows by `factor` times the time of the load, and then runs
 * down. */
static void follow_load(uint64_t *credit_ms, unsigned factor, const struct observation *o, uint64_t elapsed_ms)
{
    if (o->advice.is_loaded) {
        *credit_ms = least(*credit_ms + factor * elapsed_ms, (uint64_t)factor * LOAD_MAX_MS);
    } else {
        *credit_ms -= least(*credit_ms, elapsed_ms);
    }
}

enum verdict supervision_judge(struct supervision *s, const struct observation *o)
{
    uint64_t elapsed_ms = least(o->elapsed_ms, ELAPSED_MAX_MS);
    enum verdict verdict;

    follow_load(&s->finishing_ms, 1, o, elapsed_ms);
    follow_load(&s->settling_ms, SETTLING_FACTOR, o, elapsed_ms);
    verdict = judge_program(s, o, elapsed_ms);
    assert(s->state != PROGRAM_RUNNING || s->has_passed || !s->has_check);
    s->running_ms += s->state == PROGRAM_RUNNING ? elapsed_ms : 0;
    if (supervision_is_steady(s)) {
        s->short_runs = 0;
    }
    return verdict != VERDICT_KEEP ? verdict : judge_member(s, o, elapsed_ms);
}

uint64_t supervision_back_off_ms(struct supervision *s, const struct program_advice *advice)
{
    uint64_t ms = least((uint64_t)BACK_OFF_MS << least(s->short_runs, BACK_OFF_DOUBLINGS_MAX), BACK_OFF_MAX_MS);

    s->short_runs++;
    return advice->has_successor && ms < PASS_ON_MS ? PASS_ON_MS : ms;
}

bool supervision_has_worked(const struct supervision *s)
{
    return s->has_check ? s->has_passed : s->running_ms >= WORKED_MS;
}

bool supervision_is_steady(const struct supervision *s)
{
    return s->running_ms >= STEADY_MS;
}

bool supervision_is_candidate(const struct supervision *s, uint64_t restart_age_s)
{
    return s->short_runs < DOUBTFUL_RUNS || restart_age_s >= DOUBT_S;
}

uint64_t supervision_reluctance_ms(const struct supervision *s, const struct program_advice *advice)
{
    if (advice->obstacle != OBSTACLE_NONE && advice->has_successor) {
        return OBSTRUCTED_RELUCTANCE_MS;
    }
    return s->short_runs != 0 && advice->others_use_lock ? UNSTEADY_RELUCTANCE_MS : 0;
}
