#include "tools/dust/doctor/findings/failover_findings.h"

#include "ext/sql/lock_claim.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/shell_word.h"
#include "tools/dust/doctor/findings/remedy.h"
#include "vfs/paths/data_dir.h"

/* What a member does for a lock. The later in this list, the less it lacks to run the program. */
enum part {
    PART_NONE,
    PART_UNINVOLVED,
    PART_DOWN,
    PART_HINDERED,
    PART_FAILED,
    PART_STOPPED,
    PART_READY,
    PART_RUNS,
    PARTS
};

struct lock_facts {
    const char *name;
    size_t model;     /* a record with its command, or NO_ROW */
    long long holder; /* as dust_locks has it, or 0 */
    bool is_paused;
    long long member[PARTS]; /* one with each part, or 0 */
};

static bool has_lock(const struct exam *x, size_t row, const char *name)
{
    const char *kind = started(x, row, START_KIND);

    return (is(kind, START_LOCK) || is(kind, START_JOB)) && is(started(x, row, START_NAME), name);
}

static size_t record_on(const struct exam *x, long long member, const char *name)
{
    for (size_t i = 0; i < x->n_starts; i++) {
        if (started_on(x, i) == member && has_lock(x, i, name)) {
            return i;
        }
    }
    return NO_ROW;
}

/* Works out the part of a member without current start records, from dust_locks and dust_programs. */
static enum part guess_part(const struct exam *x, const struct listed_member *m, const struct lock_facts *lock)
{
    size_t row = exam_find(x, FACTS_PROGRAMS, "member", m->id);
    bool waits = is(text(x, FACTS_PROGRAMS, row, "state"), "waiting");

    if (m->id == lock->holder && !waits) {
        return PART_RUNS;
    }
    return row != NO_ROW ? PART_HINDERED : PART_NONE;
}

/* Decides whether dust_programs shows the program as started. That table is a moment ahead of this member's records. */
static bool has_own_program(const struct exam *x, const char *name)
{
    for (size_t i = 0; text(x, FACTS_PROGRAMS, i, "member") != NULL; i++) {
        if (is(text(x, FACTS_PROGRAMS, i, "name"), name) && !is(text(x, FACTS_PROGRAMS, i, "state"), "waiting")) {
            return true;
        }
    }
    return false;
}

/* Works out what a member does for a lock, from its start record and its report. */
static enum part part_of(const struct exam *x, const struct listed_member *m, const struct lock_facts *lock)
{
    size_t row = record_on(x, m->id, lock->name);
    const char *state = started(x, row, START_STATE);

    if (m->is_down) {
        return row != NO_ROW ? PART_DOWN : PART_NONE;
    }
    if (!m->is_current) {
        return guess_part(x, m, lock);
    }
    if (m->id == lock->holder && m->is_self && has_own_program(x, lock->name)) {
        return PART_RUNS;
    }
    if (row == NO_ROW) {
        return PART_UNINVOLVED;
    }
    if (m->id == lock->holder && (is(state, "running") || is(state, "starting") || is(state, "failing"))) {
        return PART_RUNS;
    }
    if (is(state, START_STOPPED)) {
        return PART_STOPPED;
    }
    if (is(started(x, row, START_REHEARSAL), REHEARSAL_FAILED)) {
        return PART_FAILED;
    }

    /* A waiting member is ready to take over only if it is also healthy. */
    return is(state, START_READY) && is(reported(x, m, "condition"), "sound") ? PART_READY : PART_HINDERED;
}

static size_t first_record_of(const struct exam *x, const char *name)
{
    for (size_t i = 0; i < x->n_starts; i++) {
        if (is(started(x, i, START_KIND), START_LOCK) && has_lock(x, i, name)) {
            return i;
        }
    }
    return NO_ROW;
}

/* Collects who holds a lock, and one member for each part. It prefers this member, where the user can act at once. */
static struct lock_facts gather(const struct exam *x, const char *name)
{
    struct lock_facts lock = {.name = name, .model = first_record_of(x, name)};

    for (size_t i = 0; text(x, FACTS_LOCKS, i, "name") != NULL; i++) {
        if (is(text(x, FACTS_LOCKS, i, "name"), name)) {
            lock.holder = number(x, FACTS_LOCKS, i, "member");
            lock.is_paused = is(text(x, FACTS_LOCKS, i, "state"), "paused");
        }
    }
    for (size_t i = 0; i < x->n_members; i++) {
        struct listed_member m = exam_member_at(x, i);
        enum part part = part_of(x, &m, &lock);

        if (lock.member[part] == 0 || m.is_self) {
            lock.member[part] = m.id;
        }
    }
    return lock;
}

/* ---- the remedies ---- */

static char *rehearsal(const struct exam *x, const struct lock_facts *lock, long long member)
{
    if (started(x, lock->model, START_UNIT)[0] != '\0' && x->voters >= 3) {
        return say("sudo dust rehearse %s", x->db);
    }
    return say("dust transfer --lock %z %lld %s", shell_word(lock->name), member, x->db);
}

static void explain_wait(const struct exam *x, const struct listed_member *m, struct finding *f)
{
    if (m->is_self) {
        f->advice = say("This member's `dust run` does not take the lock yet. That is normal for some seconds after a "
                        "start. If no other finding has the cause, its log does. To see its state:");
        f->command = say("dust sql 'SELECT * FROM dust_programs' %s", x->db);
    } else {
        f->advice =
            say("Member %lld at %s does not take the lock yet. To see the cause, on its machine:", m->id, m->address);
        f->command = remedy_doctor(x, m->id);
    }
}

/* Adds the finding, with the shortest way to one more member that can run the program. */
static void add_with_remedy(struct exam *x, const struct lock_facts *lock, struct finding f)
{
    enum part part = PART_READY;
    struct listed_member m;

    /* Choose the member that lacks the least. */
    while (part != PART_NONE && lock->member[part] == 0) {
        part--;
    }
    m = exam_member(x, part != PART_NONE ? lock->member[part] : 0);
    f.member = m.id;
    if (part == PART_NONE) {
        f.advice = say("Start the members that are down, or add one on another machine:");
        f.command = remedy_add_member(x, lock->model);
    } else if (part == PART_UNINVOLVED) {
        f.advice = say("Install the program on member %lld at %s, and start it there too:", m.id, m.address);
        f.command = remedy_start_beside(x, m.id, lock->model);
    } else if (part == PART_STOPPED || part == PART_DOWN) {
        f.advice = say("Start the `dust run` of member %lld at %s again%z:", m.id, m.address, remedy_place(x, m.id));
        f.command = remedy_start(x, record_on(x, m.id, lock->name));
    } else if (part == PART_FAILED && lock->member[PART_RUNS] != 0) {
        f.advice = say("The program failed at its last start on member %lld at %s. Its log there has the cause. Mend "
                       "that, and try it again:",
            m.id, m.address);
        f.command = rehearsal(x, lock, m.id);
    } else {
        explain_wait(x, &m, &f);
    }
    findings_add(x->out, f);
}

/* ---- the checks ---- */

/* Reports each waiting member on which the program has never passed its check, or failed at its last start. */
static void check_rehearsals(struct exam *x, const struct lock_facts *lock)
{
    for (size_t i = 0; i < x->n_members; i++) {
        struct listed_member m = exam_member_at(x, i);
        const char *result = started(x, record_on(x, m.id, lock->name), START_REHEARSAL);
        enum part part = part_of(x, &m, lock);

        if (m.is_current && (part == PART_READY || part == PART_FAILED) && !is(result, REHEARSAL_PASSED)) {
            findings_add(
                x->out, (struct finding){FINDING_ADVICE, CHECK_NOT_REHEARSED, m.id,
                            say("The program of the lock %s %s on member %lld at %s", lock->name,
                                result[0] != '\0' ? "failed at its last start" : "has never run and passed its check",
                                m.id, m.address),
                            say("A missing file or setting there would show only in a failover. To rehearse one, which "
                                "stops the program for a moment:"),
                            rehearsal(x, lock, m.id)});
        }
    }
}

/* Reports that no member could take over a running program. */
static void check_takeover(struct exam *x, const struct lock_facts *lock)
{
    struct finding f = {.level = FINDING_WARNING, .check = CHECK_NO_STANDBY, .member = lock->member[PART_READY]};

    /* A cluster of one is not meant to fail over, and gets advice about its voters. */
    if (x->n_members == 1) {
        return;
    }
    if (f.member == 0) {
        f.problem = say("No healthy member waits for the lock %s, so none can take over its program from member %lld",
            lock->name, lock->holder);
        add_with_remedy(x, lock, f);
    } else if (x->voters == 1) {
        f.problem = say("No member can take over the lock %s if the only voter fails", lock->name);
        if (remedy_awaits_third_machine(x)) {
            f.advice = say("A failover needs three voters. Set up a third machine:");
            f.command = remedy_add_member(x, lock->model);
        } else {
            f.advice = say("A failover needs three voters. Begin with this one:");
            f.command = say("dust promote %lld %s", exam_sound_member(x, false, 0), x->db);
        }
        findings_add(x->out, f);
    }
}

static bool has_signs_of_server(const struct exam *x, size_t row)
{
    return has_flag(started(x, row, START_OTHER_FLAGS), " --restart") ||
           has_flag(started(x, row, START_PRIVATE_FLAGS), " --health") || started(x, row, START_FILES)[0] != '\0' ||
           started(x, row, START_PORTS)[0] != '\0';
}

/* Was the lock's program a one-off job that was interrupted? It then has only one record, and nothing of a server about it. */
static bool was_job(const struct exam *x, const char *name)
{
    size_t only = first_record_of(x, name);

    for (size_t i = 0; i < x->n_starts; i++) {
        if (i != only && has_lock(x, i, name)) {
            return false;
        }
    }
    return is(started(x, only, START_STATE), START_STOPPED) && !has_signs_of_server(x, only);
}

static void add_pause(struct exam *x, const struct lock_facts *lock)
{
    struct listed_member m = exam_member(x, lock->holder);
    char *advice = m.is_down
                       ? say("It runs nowhere, and no other member takes over. That member, at %s, is down. Start "
                             "it, and resume there. To go on without the changes in its directory:",
                             m.address)
                       : say("It runs nowhere, and no other member takes over. To start it again:");

    findings_add(x->out, (struct finding){FINDING_WARNING, CHECK_PROGRAM_PAUSED, lock->holder,
                             say("The program of the lock %s is paused on member %lld", lock->name, lock->holder),
                             advice, say("dust resume --lock %z %s", shell_word(lock->name), x->db)});
}

/* Checks that the program of a lock runs, and that it would go on after a failover. */
static void check_lock(struct exam *x, const char *name)
{
    struct lock_facts lock = gather(x, name);

    if (lock.is_paused) {
        add_pause(x, &lock);
        return;
    }
    if (lock.member[PART_RUNS] == 0) {
        add_with_remedy(x, &lock,
            (struct finding){.level = was_job(x, name) ? FINDING_ADVICE : FINDING_CRITICAL,
                .check = CHECK_PROGRAM_NOT_RUNNING,
                .problem = say("The program of the lock %s runs nowhere", name)});
        return;
    }
    check_takeover(x, &lock);
    check_rehearsals(x, &lock);
}

/* Reports a start record whose `dust run` has stopped although its member is up. */
static void check_stopped(struct exam *x, size_t row)
{
    const char *kind = started(x, row, START_KIND), *name = started(x, row, START_NAME);
    struct listed_member m = exam_member(x, started_on(x, row));
    bool is_supervised = is(kind, START_LOCK) || is(kind, START_SERVICE);

    if (is_supervised && m.is_current && is(started(x, row, START_STATE), START_STOPPED)) {
        enum finding_level level = is(kind, START_LOCK) && was_job(x, name) ? FINDING_ADVICE : FINDING_WARNING;

        findings_add(x->out, (struct finding){level, CHECK_PROGRAM_STOPPED, m.id,
                                 say("Member %lld at %s is up, but its `dust run` for the %s %s has stopped", m.id,
                                     m.address, is(kind, START_LOCK) ? "lock" : "program", name),
                                 say("If the program is not to run there any more, delete the file " DATA_STARTED
                                     "-%s.%s in the member's state directory. Otherwise start it again%z:",
                                     kind, name, remedy_place(x, m.id)),
                                 remedy_start(x, row)});
    }
}

/* Makes a command that releases an abandoned lock, by taking it for a program that ends at once. A pattern that matches
 * nothing stands for a directory, so that nothing is imported. */
static char *release_command(const struct exam *x, const char *name)
{
    if (names_directory(x->facts->path)) {
        return say("dust run --member %s --db %z/.none --lock %z --no-wait -- true", x->db,
            remedy_directory(x, x->self), shell_word(name));
    }
    return say("dust run --db %s --lock %z --no-wait -- true", x->db, shell_word(name));
}

/* Checks a lock that is in dust_locks, but in no start record. */
static void check_unrecorded_lock(struct exam *x, const char *name)
{
    struct lock_facts lock = gather(x, name);

    if (lock.is_paused) {
        add_pause(x, &lock);
    } else if (lock.member[PART_RUNS] == 0 && lock.member[PART_READY] == 0 && lock.member[PART_HINDERED] == 0) {
        findings_add(
            x->out, (struct finding){FINDING_WARNING, CHECK_LOCK_ABANDONED, 0,
                        say("The lock %s is listed for member %lld, but its program runs nowhere", name, lock.holder),
                        say("Its `dust run` was killed. If it is a server, start it again. If it was a job, or is not "
                            "needed any more, release the lock:"),
                        release_command(x, name)});
    }
}

/* Checks for each lock that its program runs, and that another member could take it over. */
void failover_check(struct exam *x)
{
    for (size_t i = 0; i < x->n_starts; i++) {
        /* Each lock is checked once, at its first record. */
        if (exam_has_leader(x) && first_record_of(x, started(x, i, START_NAME)) == i) {
            check_lock(x, started(x, i, START_NAME));
        }
        check_stopped(x, i);
    }

    /* Then come the locks without a start record. The webhook's and those of connections are no program's. */
    for (size_t i = 0; exam_has_leader(x) && text(x, FACTS_LOCKS, i, "name") != NULL; i++) {
        const char *name = text(x, FACTS_LOCKS, i, "name");
        bool is_of_program = !is(name, WEBHOOK_LOCK) && !is(text(x, FACTS_LOCKS, i, "state"), "connection");

        if (is_of_program && first_record_of(x, name) == NO_ROW) {
            check_unrecorded_lock(x, name);
        }
    }
}
