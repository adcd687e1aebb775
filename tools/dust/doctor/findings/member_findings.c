#include "tools/dust/doctor/findings/member_findings.h"

#include <errno.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include "tools/dust/doctor/findings/remedy.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/disk_room.h"

/* docs/doctor.md lists these limits. */
#define SLOW_FLUSH_MS 1000
#define BEHIND_ENTRIES 10000
#define CLOCKS_APART_MS 2000
#define LONG_LOCK_MS 5000
#define DISK_LOW_PERCENT 10
#define DISK_LOW_BYTES (20LL << 30)
#define DISK_FULL_PERCENT 2
#define DISK_FULL_BYTES (1LL << 30)
#define DISK_LEAST_BYTES (32LL << 20)  /* on a disk of any size */
#define DISK_NEEDED_BYTES (10LL << 20) /* for a member to come back */

static char *name_of(const struct listed_member *m)
{
    return m->is_self ? say("this member") : say("member %lld at %s", m->id, m->address);
}

static char *subject_of(const struct listed_member *m)
{
    return m->is_self ? say("This member") : say("Member %lld at %s", m->id, m->address);
}

static const char *where_of(const struct listed_member *m)
{
    return m->is_self ? "" : ", on its machine";
}

/* ---- the data ---- */

/* Reports a database that is blocked, has failed or is missing on a member. `row` is of FACTS_DATABASES, or NO_ROW if
 * that does not list the database. */
static void add_database(struct exam *x, const struct listed_member *m, size_t row, enum finding_check check)
{
    const char *path = text(x, FACTS_DATABASES, row, "path"), *name = text(x, FACTS_DATABASES, row, "name");
    const char *error = m->is_self ? text(x, FACTS_DATABASES, row, "error") : NULL;
    struct finding f = {.level = error != NULL ? FINDING_CRITICAL : FINDING_WARNING, .check = check, .member = m->id};

    if (!m->is_self) {
        f.check = CHECK_MEMBER_INCOMPLETE;
    }
    if (name == NULL) {
        name = reported(x, m, "database");
    }
    if (check == CHECK_DATABASE_BLOCKED) {
        f.problem = say("The database %s is blocked on %z", name, name_of(m));
        f.advice = say("Another file has its path. If it is a backup to restore, `dust adopt` makes it the content on "
                       "all members. To set that file aside, and fetch the cluster's database%s:",
            where_of(m));
    } else if (check == CHECK_DATABASE_FAILED) {
        f.problem = say("The database %s has failed on %z", name, name_of(m));
        f.advice = say("The cause: %s. Remove the cause, for example by freeing disk space, and keep the file. To open "
                       "it again%s:",
            error != NULL ? error : "see `dust doctor` there", where_of(m));
    } else {
        f.problem = say("%z has no copy of the database %s", subject_of(m), name);
        f.advice = say("If no member has one, put its file back, which may end in -replaced, or drop it and restore a "
                       "backup. To fetch it from another member%s:",
            where_of(m));
    }

    /* Without the file's path there is no command to give, but the doctor on that machine has one. */
    if (path != NULL) {
        f.command =
            say("dust %s %z", check == CHECK_DATABASE_FAILED ? "status" : "refetch", remedy_file(x, m->id, path));
    } else {
        sqlite3_free(f.advice);
        f.advice = say("To see the remedy, on its machine:");
        f.command = remedy_doctor(x, m->id);
    }
    findings_add(x->out, f);
}

/* Decides whether this member lacks the file of an added database. A member that is catching up has a finding of its
 * own, and gets its files meanwhile. */
static bool lacks_copy(const struct exam *x, size_t row)
{
    const char *path = text(x, FACTS_DATABASES, row, "path");
    struct stat st;

    if (path == NULL || number(x, FACTS_DATABASES, row, "id") == 0 || number(x, FACTS_STATUS, 0, "caught_up") == 0 ||
        is(text(x, FACTS_DATABASES, row, "state"), "importing")) {
        return false;
    }
    if (text(x, FACTS_DATABASES, row, "error") != NULL) {
        return true;
    }
    return stat(path, &st) == 0 ? st.st_size == 0 : errno == ENOENT;
}

static void check_own_databases(struct exam *x, const struct listed_member *m)
{
    for (size_t i = 0; text(x, FACTS_DATABASES, i, "name") != NULL; i++) {
        const char *state = text(x, FACTS_DATABASES, i, "state");

        if (is(state, "blocked")) {
            add_database(x, m, i, CHECK_DATABASE_BLOCKED);
        } else if (is(state, "failed")) {
            add_database(x, m, i, CHECK_DATABASE_FAILED);
        } else if (!is(state, "paused") && lacks_copy(x, i)) {
            add_database(x, m, i, CHECK_DATABASE_MISSING);
        }
    }
}

/* Reports the databases of a member that are blocked, have failed or are missing. */
static void check_databases(struct exam *x, const struct listed_member *m)
{
    const char *condition = m->is_current ? reported(x, m, "condition") : NULL;
    size_t row = exam_find(x, FACTS_DATABASES, "id", number(x, FACTS_REPORTS, m->report, "database"));

    if (m->is_self) {
        check_own_databases(x, m);
    }

    /* What this member lists of its own databases is newer than its report. */
    if (m->is_self && (row != NO_ROW || !x->facts->is_public)) {
        return;
    }
    if (is(condition, "database blocked")) {
        add_database(x, m, row, CHECK_DATABASE_BLOCKED);
    } else if (is(condition, "database failed")) {
        add_database(x, m, row, CHECK_DATABASE_FAILED);
    } else if (is(condition, "database missing")) {
        add_database(x, m, row, CHECK_DATABASE_MISSING);
    }
}

static void check_progress(struct exam *x, const struct listed_member *m)
{
    bool is_stuck = m->is_current && is(reported(x, m, "condition"), "catching up");
    bool is_new = m->is_self && number(x, FACTS_STATUS, 0, "caught_up") == 0;

    if ((is_stuck || is_new) && exam_has_leader(x)) {
        findings_add(
            x->out, (struct finding){FINDING_WARNING, CHECK_CATCHING_UP, m->id, say("%z is catching up", subject_of(m)),
                        say("It cannot take over until it has. If that lasts, `dust status` has its errors. Without "
                            "any, check that "
                            "large packets reach it: a wrong MTU drops only those. To see "
                            "when it is done%s:",
                            where_of(m)),
                        say("dust ready %z", remedy_path(x, m->id))});
    }
}

/* ---- the machine ---- */

/* Reports a member whose disk is slow, or that is far behind. */
static void check_speed(struct exam *x, const struct listed_member *m)
{
    long long flush_ms = health(x, m, "flush_ms"), lag = number(x, FACTS_MEMBERS, m->row, "lag");
    long long other = exam_sound_member(x, true, m->id);
    bool is_outlier = health(x, m, "is_slow") != 0;
    struct finding f = {.level = FINDING_WARNING, .check = CHECK_MEMBER_SLOW, .member = m->id};

    if (is_outlier || flush_ms >= SLOW_FLUSH_MS) {
        f.problem = say("Member %lld at %s is slow: a write to its disk takes %lld ms", m->id, m->address, flush_ms);
    } else if (m->is_up && lag >= BEHIND_ENTRIES) {
        f.problem = say("Member %lld at %s is slow: it is %lld entries behind", m->id, m->address, lag);
    } else {
        return;
    }

    /* A change of roles helps only if the others are faster, and a demotion only if three voters remain. */
    if (is_outlier && m->is_leader && other != 0) {
        f.advice = say("Check its disk. It is the leader, so let another voter lead:");
        f.command = say("dust transfer %lld %s", other, x->db);
    } else if (is_outlier && m->is_voter && x->voters_up > 3) {
        f.advice = say("Check its disk. Until that is mended, let the others vote without it:");
        f.command = say("dust demote %lld %s", m->id, x->db);
    } else {
        f.advice = say("Give it a faster disk or network, or replace it. `iostat -x 1` on its machine shows what keeps "
                       "the disk busy. To compare the members:");
        f.command = say("dust sql 'SELECT id, flush_ms, lag FROM dust_health JOIN dust_members USING (id)' %s", x->db);
    }
    findings_add(x->out, f);
}

/* Reports a member that has no read lease because it is too slow. */
static void check_read_lease(struct exam *x, const struct listed_member *m)
{
    struct finding f = {.level = FINDING_ADVICE, .check = CHECK_NO_READ_LEASE, .member = m->id};

    if (!m->is_current || !is(reported(x, m, "lacks_read_lease"), "1")) {
        return;
    }
    f.problem = say("%z is too slow for a read lease, because writers would have to wait for it. So each of its reads "
                    "waits for the leader",
        subject_of(m));
    f.advice =
        say("Give the member more processor time, or a faster disk or network. Or give its programs --consistency "
            "local if they can do with older data. To compare the members:");
    f.command = say("dust sql 'SELECT id, flush_ms, lag FROM dust_health JOIN dust_members USING (id)' %s", x->db);
    findings_add(x->out, f);
}

/* Reports a disk that is full or nearly so. A size of 0 means that it is not known. */
static void judge_disk(struct exam *x, const struct listed_member *m, long long room, long long size)
{
    bool is_low = room < DISK_LEAST_BYTES || (room < size / 100 * DISK_LOW_PERCENT && room < DISK_LOW_BYTES);
    bool is_full = room < DISK_NEEDED_BYTES || (room < size / 100 * DISK_FULL_PERCENT && room < DISK_FULL_BYTES);

    if (size != 0 && is_low) {
        findings_add(x->out, (struct finding){is_full ? FINDING_CRITICAL : FINDING_WARNING, CHECK_DISK, m->id,
                                 room == 0 ? say("The disk of %z is full: no file can be created there", name_of(m))
                                           : say("The disk of %z is %sfull: %lld of %lld MB are free", name_of(m),
                                                 room < DISK_NEEDED_BYTES ? "" : "nearly ", room >> 20, size >> 20),
                                 say("A member is offline while it cannot write. Enlarge the disk or free some space, "
                                     "but delete nothing in the state directory. A disk that is read-only, or has no "
                                     "free inodes in `df -i`, counts as full. To find the file system%s:",
                                     where_of(m)),
                                 say("df -h %z", remedy_directory(x, m->id))});
    }
}

/* For a member that is down, its last report counts. */
static void check_disk(struct exam *x, const struct listed_member *m)
{
    enum fact_table table = m->health != NO_ROW ? FACTS_HEALTH : FACTS_REPORTS;
    size_t row = m->health != NO_ROW ? m->health : m->report;

    judge_disk(x, m, number(x, table, row, "disk_free_bytes"), number(x, table, row, "disk_bytes"));
}

void members_check_own_disk(struct exam *x)
{
    const struct listed_member self = {.id = x->self, .is_self = true};
    struct statvfs disk;

    if (statvfs(DATA_DIR(x->facts->first), &disk) == 0) {
        judge_disk(x, &self, (long long)disk_room_bytes(&disk), (long long)disk.f_blocks * (long long)disk.f_frsize);
    }
}

/* Returns the median of the clocks' offsets, so that a leader with a wrong clock is named, and not all the others. Of
 * two, it is the leader's. */
static long long usual_clock_offset(const struct exam *x)
{
    long long best = 0;
    size_t best_side = SIZE_MAX;

    for (size_t i = 0; text(x, FACTS_HEALTH, i, "id") != NULL; i++) {
        long long offset = number(x, FACTS_HEALTH, i, "clock_offset_ms");
        size_t below = 0, above = 0, side;

        for (size_t k = 0; text(x, FACTS_HEALTH, k, "id") != NULL; k++) {
            below += number(x, FACTS_HEALTH, k, "clock_offset_ms") < offset;
            above += number(x, FACTS_HEALTH, k, "clock_offset_ms") > offset;
        }
        side = below > above ? below : above;
        if (side < best_side || (side == best_side && offset == 0)) {
            best_side = side;
            best = offset;
        }
    }
    return best;
}

static void check_clock(struct exam *x, const struct listed_member *m, long long usual_ms)
{
    double apart_ms = (double)health(x, m, "clock_offset_ms") - (double)usual_ms;

    if (m->health != NO_ROW && (apart_ms >= CLOCKS_APART_MS || apart_ms <= -CLOCKS_APART_MS)) {
        findings_add(x->out,
            (struct finding){FINDING_WARNING, CHECK_CLOCK, m->id,
                say("The clock of member %lld at %s is %.0f s %s the others", m->id, m->address,
                    (apart_ms > 0 ? apart_ms : -apart_ms) / 1000, apart_ms > 0 ? "ahead of" : "behind"),
                say("Its transactions get wrong times, in your data and in the archive. Synchronize the clock, on "
                    "the machine where it is wrong:"),
                say("sudo timedatectl set-ntp true")});
    }
}

/* Reports a connection that has held the write lock for long. Its process is known only on this member. */
static void check_write_lock(struct exam *x, const struct listed_member *m)
{
    enum fact_table own = m->report != NO_ROW ? FACTS_REPORTS : FACTS_STATUS; /* which has only the first database */
    size_t row = m->report != NO_ROW ? m->report : 0;
    long long ms = m->is_self ? number(x, own, row, "turn_age_ms") : health(x, m, "write_lock_ms");
    long long process = m->is_self ? number(x, own, row, "turn_process") : 0;

    if (ms >= LONG_LOCK_MS && text(x, FACTS_STATUS, 0, "cut_off") == NULL) {
        findings_add(x->out,
            (struct finding){FINDING_WARNING, CHECK_WRITE_LOCK, m->id,
                say("%z on member %lld at %s has held the write lock for %lld s",
                    process > 0 ? say("Process %lld", process) : say("A connection"), m->id, m->address, ms / 1000),
                say("No other transaction can write meanwhile. The option lock_timeout limits that. %s",
                    process > 0 ? "If the transaction does not end, stop its process, which rolls it back:"
                                : "To find the process, on that machine:"),
                process > 0 ? say("kill %lld", process) : remedy_doctor(x, m->id)});
    }
}

void members_check(struct exam *x)
{
    long long usual_ms = usual_clock_offset(x);

    for (size_t i = 0; i < x->n_members; i++) {
        struct listed_member m = exam_member_at(x, i);

        check_progress(x, &m);
        check_databases(x, &m);
        check_speed(x, &m);
        check_read_lease(x, &m);
        check_disk(x, &m);
        check_clock(x, &m, usual_ms);
        check_write_lock(x, &m);
    }
}
