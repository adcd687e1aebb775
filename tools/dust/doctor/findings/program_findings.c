#include "tools/dust/doctor/findings/program_findings.h"

#include "tools/dust/doctor/findings/remedy.h"

#define RECENT_RESTART_S 600 /* docs/doctor.md lists it */
#define WATCHED_RESTART_S 60 /* long enough for an alert, and soon enough for its all-clear */
#define CRASHES_MIN 3

/* ---- health ---- */

/* Reports a program that is failing, is still starting, or has needed restarts. `row` is of FACTS_PROGRAMS. */
static void check_program(struct exam *x, const struct listed_member *m, size_t row)
{
    const char *name = text(x, FACTS_PROGRAMS, row, "name"), *state = text(x, FACTS_PROGRAMS, row, "state");
    const char *problem = text(x, FACTS_PROGRAMS, row, "problem");
    long long restarts = number(x, FACTS_PROGRAMS, row, "restarts");
    long long age_s = number(x, FACTS_PROGRAMS, row, "restart_age_s");
    bool is_unhealthy = is(state, "failing") || is(state, "starting");
    struct finding f = {.level = FINDING_WARNING, .member = m->id};
    char *what;

    if (!is_unhealthy && restarts == 0) {
        return;
    }
    if (is(state, "failing")) {
        f.check = CHECK_PROGRAM_FAILING;
        what = say("fails its health check, or cannot write");
    } else if (is(state, "starting")) {
        f.check = CHECK_PROGRAM_STARTING;
        what = say("has not passed its health check yet");
    } else {
        f.check = CHECK_PROGRAM_RESTARTS;
        f.level =
            age_s < (x->facts->is_watched ? WATCHED_RESTART_S : RECENT_RESTART_S) ? FINDING_WARNING : FINDING_ADVICE;
        what = restarts == 1 ? say("needed a restart %lld s ago", age_s)
                             : say("has needed %lld restarts, the last %lld s ago", restarts, age_s);
    }
    f.problem = say("The program %s%son member %lld at %s %z%z", name != NULL ? name : "", name != NULL ? " " : "",
        m->id, m->address, what, is_unhealthy && restarts != 0 ? say(". Restarts so far: %lld", restarts) : NULL);
    f.advice = m->is_self ? say("The cause: %s. The program's own log may say more. To see its state:",
                                problem != NULL ? problem : "the first check has not ended")
                          : say("To see the cause, on that machine:");
    f.command = m->is_self ? say("dust sql 'SELECT * FROM dust_programs' %s", x->db) : remedy_doctor(x, m->id);
    findings_add(x->out, f);
}

/* Reports another member that waits for a lock, but could not take over. This member's own obstacles have findings of
 * their own. */
static void check_successor(struct exam *x, const struct listed_member *m, size_t row)
{
    const char *problem = text(x, FACTS_PROGRAMS, row, "problem");

    if (!m->is_self && problem != NULL && is(text(x, FACTS_PROGRAMS, row, "state"), "waiting")) {
        findings_add(x->out,
            (struct finding){FINDING_WARNING, CHECK_CANNOT_TAKE_OVER, m->id,
                say("Member %lld at %s waits for a lock, but cannot take over", m->id, m->address),
                say("The cause: %s. Just after a start, wait and look again. To see the remedy, on that machine:",
                    problem),
                remedy_doctor(x, m->id)});
    }
}

/* ---- flags; a `row` is one of FACTS_STARTS ---- */

static bool is_live(const struct exam *x, size_t row)
{
    return !is(started(x, row, START_STATE), START_STOPPED) && exam_member(x, started_on(x, row)).is_current;
}

static bool has_data_flag(const struct exam *x, size_t row)
{
    return has_flag(started(x, row, START_SELECTION), " --data");
}

static bool is_live_run(const struct exam *x, size_t row)
{
    return (started(x, row, START_DB)[0] != '\0' || has_data_flag(x, row)) && is_live(x, row);
}

/* Empty without one. */
static const char *lock_of(const struct exam *x, size_t row)
{
    return is(started(x, row, START_KIND), START_LOCK) ? started(x, row, START_NAME) : "";
}

static bool are_equal(const struct exam *x, size_t a, size_t b, enum start_field field)
{
    return is(started(x, a, field), started(x, b, field));
}

static bool are_on_one_host(const struct exam *x, size_t a, size_t b)
{
    const char *first = exam_member(x, started_on(x, a)).address, *second = exam_member(x, started_on(x, b)).address;
    const char *port = strrchr(first, ':');

    return port != NULL && strncmp(first, second, (size_t)(port - first) + 1) == 0;
}

/* The first flag that differs, or NULL. Members in one directory cannot have the same names for their files. */
static const char *difference(const struct exam *x, size_t a, size_t b)
{
    if (!is(lock_of(x, a), lock_of(x, b))) {
        return "--lock";
    }
    if (has_data_flag(x, a) != has_data_flag(x, b)) {
        return "--data";
    }
    if (!are_equal(x, a, b, START_DB) && !(are_equal(x, a, b, START_HOME) && are_on_one_host(x, a, b))) {
        return "--db";
    }
    if (!are_equal(x, a, b, START_FILES)) {
        return "--files";
    }
    return are_equal(x, a, b, START_EXCLUSIONS) ? NULL : "--files-exclude";
}

static bool uses_lock(const struct exam *x, long long member, const char *lock)
{
    for (size_t i = 0; i < x->n_starts; i++) {
        if (started_on(x, i) == member && is(lock_of(x, i), lock) && is_live_run(x, i)) {
            return true;
        }
    }
    return false;
}

/* Decides whether two records should have the same flags. Members may run several programs, and need not all run each.
 * So two with different locks are compared only if neither member has the other's, and they are the same program or the
 * members have no lock in common. */
static bool are_counterparts(const struct exam *x, size_t a, size_t b)
{
    if (is(lock_of(x, a), lock_of(x, b))) {
        return started_on(x, a) != started_on(x, b) &&
               (are_equal(x, a, b, START_NAME) || are_equal(x, a, b, START_PROGRAM));
    }
    if (uses_lock(x, started_on(x, a), lock_of(x, b)) || uses_lock(x, started_on(x, b), lock_of(x, a))) {
        return false;
    }
    for (size_t i = 0; !are_equal(x, a, b, START_PROGRAM) && i < x->n_starts; i++) {
        if (started_on(x, i) == started_on(x, a) && uses_lock(x, started_on(x, b), lock_of(x, i))) {
            return false;
        }
    }
    return true;
}

static unsigned count_alike(const struct exam *x, size_t row)
{
    unsigned count = 0;

    for (size_t i = 0; i < x->n_starts; i++) {
        count += is(lock_of(x, row), lock_of(x, i)) && is_live_run(x, i) && difference(x, row, i) == NULL;
    }
    return count;
}

/* The flags that most members have are taken for the right ones, and of as many, those of the older member. */
static bool outweighs(const struct exam *x, size_t a, size_t b)
{
    unsigned for_a = count_alike(x, a), for_b = count_alike(x, b);

    return for_a != for_b ? for_a > for_b : started_on(x, a) < started_on(x, b);
}

/* Reports a `dust run` whose databases, lock or files differ from those of most of its counterparts. */
static void check_flags(struct exam *x, size_t row)
{
    struct listed_member m = exam_member(x, started_on(x, row));
    size_t model = row;

    for (size_t i = 0; i < x->n_starts; i++) {
        if (is_live_run(x, i) && difference(x, row, i) != NULL && are_counterparts(x, row, i) &&
            outweighs(x, i, model)) {
            model = i;
        }
    }
    if (model != row) {
        findings_add(x->out,
            (struct finding){FINDING_WARNING, CHECK_FLAGS_DIFFER, m.id,
                say("The members differ in %s: member %lld at %s has%s%s, but member %lld has%s%s",
                    difference(x, row, model), m.id, m.address, started(x, row, START_SELECTION),
                    started(x, row, START_EXCLUSION_FLAGS), started_on(x, model), started(x, model, START_SELECTION),
                    started(x, model, START_EXCLUSION_FLAGS)),
                say("The program may lack data after a failover, or run twice. If you are changing the flags, go on "
                    "with the other members. Otherwise stop the `dust run` of member %lld, and start it with theirs%z:",
                    m.id, remedy_place(x, m.id)),
                remedy_start_like(x, row, model)});
    }
}

/* ---- crashes ---- */

/* Reports a program that has failed on each member that could run it. */
static void check_crashes(struct exam *x, size_t row)
{
    long long n_failures = 0;
    size_t shown = row;

    for (size_t i = 0; i < x->n_starts; i++) {
        long long n = strtoll(started(x, i, START_FAILURES), NULL, 10);

        if (!are_equal(x, i, row, START_KIND) || !are_equal(x, i, row, START_NAME) || !is_live(x, i)) {
            continue;
        }

        /* Only the program's first live record gives the finding. One member that has not failed, or is paused, rules
         * it out. */
        if (i < row || n <= 0 || n > INT32_MAX || is(started(x, i, START_STATE), "paused")) {
            return;
        }
        n_failures += n;
        shown = started_on(x, i) == x->self ? i : shown;
    }
    if (n_failures >= CRASHES_MIN) {
        findings_add(x->out,
            (struct finding){FINDING_CRITICAL, CHECK_PROGRAM_CRASHING, 0,
                say("The program %s keeps failing on every member that runs it", started(x, row, START_NAME)),
                say("On member %lld, %s. The program's own log may say more. dust keeps starting it. To see each "
                    "member's last failure:",
                    started_on(x, shown),
                    started(x, shown, START_PROBLEM)[0] != '\0' ? started(x, shown, START_PROBLEM)
                                                                : "it has just started again"),
                say("dust sql 'SELECT member, name, failures, problem FROM dust_starts' %s", x->db)});
    }
}

/* Checks each program of `dust run`, and then the flags and the crashes in the start records of running processes. */
void programs_check(struct exam *x)
{
    for (size_t i = 0; text(x, FACTS_PROGRAMS, i, "member") != NULL; i++) {
        struct listed_member m = exam_member(x, number(x, FACTS_PROGRAMS, i, "member"));

        if (m.row != NO_ROW) {
            check_program(x, &m, i);
            check_successor(x, &m, i);
        }
    }
    for (size_t i = 0; i < x->n_starts; i++) {
        if (is_live_run(x, i)) {
            check_flags(x, i);
        }
        if (is_live(x, i)) {
            check_crashes(x, i);
        }
    }
}
