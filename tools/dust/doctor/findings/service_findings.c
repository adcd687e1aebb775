#include "tools/dust/doctor/findings/service_findings.h"

#include <errno.h>

#include "tools/dust/common/first_database.h"
#include "tools/dust/common/relative_path.h"
#include "tools/dust/common/shell_word.h"
#include "tools/dust/doctor/findings/remedy.h"

/* docs/doctor.md lists these limits. */
#define ARCHIVE_BEHIND_MS 60000
#define WEBHOOK_BEHIND_S 10
#define RECENT_LOSS_S 600
#define FEED_STUCK_S 30

/* The command of a process with this flag that has stopped on the member, or NULL. */
static char *stopped_command(const struct exam *x, long long member, const char *flag)
{
    for (size_t i = 0; i < x->n_starts; i++) {
        bool was_given = strstr(started(x, i, START_OTHER_FLAGS), flag) != NULL ||
                         strstr(started(x, i, START_PRIVATE_FLAGS), flag) != NULL;

        if (was_given && started_on(x, i) == member && is(started(x, i, START_STATE), START_STOPPED)) {
            return remedy_start(x, i);
        }
    }
    return NULL;
}

static char *webhook_command(const struct exam *x, long long member)
{
    char *command = stopped_command(x, member, " --webhook");

    return command != NULL ? command : say("dust serve %z --webhook URL", remedy_path(x, member));
}

static char *feed_command(const struct exam *x, long long member)
{
    char *command = stopped_command(x, member, " --changes");

    if (command == NULL) {
        command = stopped_command(x, member, " --webhook");
    }
    return command != NULL ? command : say("dust serve %z --changes", remedy_path(x, member));
}

/* ---- archives ---- */

/* Makes a `dust backup` command for this member. The copy of a directory must not be inside it. */
static char *backup_command(const struct exam *x)
{
    char home[REAL_PATH_SIZE], here[REAL_PATH_SIZE], way[REAL_PATH_SIZE];

    if (!names_directory(x->facts->path)) {
        return say("dust backup backup.db %s", x->db);
    }
    relative_path(parent_path(x->facts->first, home), real_path(".", here), way);
    if (strncmp(way, "..", 2) == 0) {
        return say("dust backup backup %s", x->db);
    }
    return say("dust backup %z-backup %s", shell_word(home), x->db);
}

static void add_unrestorable(struct exam *x, size_t row, const char *problem)
{
    const char *time = text(x, FACTS_ARCHIVES, row, "check_time");

    findings_add(x->out, (struct finding){FINDING_CRITICAL, CHECK_ARCHIVE_UNRESTORABLE, x->self,
                             say("A restore from the archive %s would fail (last checked: %s)",
                                 text(x, FACTS_ARCHIVES, row, "target"), time != NULL ? time : "not yet"),
                             say("The cause: %s. Until that is mended, keep a copy:", problem), backup_command(x)});
}

/* Reports an archive of this member that could not be restored, has stopped, is failing or is behind. */
static void check_own_archive(struct exam *x, size_t row)
{
    const char *target = text(x, FACTS_ARCHIVES, row, "target"), *state = text(x, FACTS_ARCHIVES, row, "state");
    const char *error = text(x, FACTS_ARCHIVES, row, "last_error");
    const char *problem = text(x, FACTS_ARCHIVES, row, "restore_problem");
    long long lag_ms = number(x, FACTS_ARCHIVES, row, "lag_ms");
    struct finding f = {.level = FINDING_CRITICAL, .check = CHECK_ARCHIVE_FAILING, .member = x->self};

    if (problem != NULL && !is(state, "stopped")) {
        add_unrestorable(x, row, problem);
        if (is(error, problem)) {
            return; /* it is failing for that reason alone */
        }
    }
    if (is(state, "stopped")) {
        f.problem = say("The archive %s has stopped", target);
        f.advice = say("Its archiver has ended or hangs. Start it again, with --archive-key if it had one:");
        f.command = say("dust archive %s --archive %z", x->db, shell_word(target));
    } else if (!is(state, "starting") && !is(state, "uploading") && !is(state, "standby")) {
        f.problem = say("The archive %s is %s", target, is(state, "refused") ? "refused" : "failing");
        f.advice = say("New transactions are not backed up. The cause: %s.%s Until that is mended, keep a copy:",
            error != NULL ? error : "unknown",
            error != NULL && strstr(error, strerror(EROFS)) != NULL
                ? " Under systemd, add its directory to ReadWritePaths=."
                : "");
        f.command = backup_command(x);
    } else if (is(state, "starting") || lag_ms > ARCHIVE_BEHIND_MS) {
        f.level = FINDING_WARNING;
        f.check = is(state, "starting") ? CHECK_ARCHIVE_STARTING : CHECK_ARCHIVE_BEHIND;
        f.problem = is(state, "starting") ? say("The archive %s has no complete snapshot yet", target)
                                          : say("The archive %s is behind by %lld s", target, lag_ms / 1000);
        f.advice = say("It cannot restore the newest data. If that lasts, check the connection to the target and "
                       "--archive-interval, and keep a copy:");
        f.command = backup_command(x);
    } else {
        return;
    }
    findings_add(x->out, f);
}

/* Reports an archive that would end with one machine. A member that is down may be another archiver. */
static void check_second_archiver(struct exam *x)
{
    struct listed_member only = {.id = 0}, other = {.id = 0};
    unsigned n_archivers = 0;

    for (size_t i = 0; i < x->n_members; i++) {
        struct listed_member m = exam_member_at(x, i);
        bool archives = m.is_self ? text(x, FACTS_ARCHIVES, 0, "target") != NULL
                                  : text(x, FACTS_HEALTH, m.health, "archive_lag_ms") != NULL;

        if (!m.is_self && m.health == NO_ROW) {
            return;
        }
        n_archivers += archives;
        if (archives) {
            only = m;
        } else if (other.id == 0 || m.is_self) {
            other = m;
        }
    }
    if (n_archivers == 1 && other.id != 0) {
        const char *target = only.is_self ? text(x, FACTS_ARCHIVES, 0, "target") : "s3://BUCKET/PREFIX";

        findings_add(x->out,
            (struct finding){FINDING_WARNING, CHECK_ONE_ARCHIVER, only.id,
                say("Only member %lld at %s archives, so the loss of its machine would end the archive", only.id,
                    only.address),
                say("Give the other members the same --archive and --archive-key. One uploads at a time. Or run this, "
                    "with those flags, on the machine of member %lld at %s:",
                    other.id, other.address),
                say("dust archive %z --archive %z", remedy_path(x, other.id), shell_word(target))});
    }
}

/* Checks this member's archives and the lag of the others', and advises an archive if no member has one. */
static void check_archives(struct exam *x)
{
    bool is_any = false;
    size_t reporting = 0;

    for (size_t i = 0; text(x, FACTS_ARCHIVES, i, "target") != NULL; i++) {
        is_any = true;
        check_own_archive(x, i);
    }
    for (size_t i = 0; i < x->n_members; i++) {
        struct listed_member m = exam_member_at(x, i);
        long long lag_ms = m.is_self ? 0 : health(x, &m, "archive_lag_ms");

        reporting += m.is_self || m.health != NO_ROW;
        is_any = is_any || (!m.is_self && text(x, FACTS_HEALTH, m.health, "archive_lag_ms") != NULL);
        if (lag_ms > ARCHIVE_BEHIND_MS) {
            findings_add(
                x->out, (struct finding){FINDING_WARNING, CHECK_ARCHIVE_BEHIND, m.id,
                            say("An archive of member %lld at %s is behind by %lld s", m.id, m.address, lag_ms / 1000),
                            say("It cannot restore the newest data. To see the cause, on that machine:"),
                            remedy_doctor(x, m.id)});
        }
    }

    check_second_archiver(x);

    /* A member that does not report its health may have one, so the wording allows for that. */
    if (!is_any && x->n_members != 0) {
        findings_add(
            x->out, (struct finding){FINDING_ADVICE, CHECK_NO_ARCHIVE, 0,
                        say("No member %shas an archive", reporting < x->n_members ? "that reports its health " : ""),
                        say("Replication does not protect against a bad DELETE, or the loss of all disks. Back up "
                            "continuously, with --archive or with:"),
                        say("dust archive %s --archive s3://BUCKET/PREFIX", x->db)});
    }
}

/* ---- change feeds and the webhook ---- */

/* Reports a change feed that has stopped, is failing or does not move. */
static void check_feed(struct exam *x, size_t row)
{
    const char *state = text(x, FACTS_FEEDS, row, "state");
    long long member = number(x, FACTS_FEEDS, row, "member"), lag_s = number(x, FACTS_FEEDS, row, "lag_s");
    struct finding f = {.level = FINDING_WARNING, .check = CHECK_FEED_FAILING, .member = member};

    if (is(state, "stopped")) {
        f.problem = say("The change feed of member %lld has stopped", member);
        f.advice = say("Its process was killed or hangs. Start it again on that machine, with its flags:");
        f.command = feed_command(x, member);
    } else if (is(state, "failing")) {
        f.problem = say("The change feed of member %lld cannot go on", member);
        f.advice = say("Its consumers get nothing new. The cause: %s. To see whether it goes on, on that machine:",
            text(x, FACTS_FEEDS, row, "problem"));
        f.command = say("dust changes %z --follow", remedy_path(x, member));
    } else if (lag_s >= FEED_STUCK_S) {
        f.check = CHECK_FEED_BEHIND;
        f.problem = say("The change feed of member %lld has not moved for %lld s", member, lag_s);
        f.advice =
            say("It may be reading a large transaction. If that lasts, check that machine's disk. To see its lag:");
        f.command = say("dust sql 'SELECT * FROM dust_feeds' %s", x->db);
    } else {
        return;
    }
    findings_add(x->out, f);
}

/* Of all members that have the webhook. */
struct webhook_facts {
    size_t failing, stopped, lossy; /* rows */
    long long lag_s, sender;
    bool is_running;
};

/* Adds one member's webhook to the facts about all of them. */
static void note_webhook(const struct exam *x, size_t row, struct webhook_facts *w)
{
    const char *state = text(x, FACTS_FEEDS, row, "state");
    long long member = number(x, FACTS_FEEDS, row, "member"), lag_s = number(x, FACTS_FEEDS, row, "lag_s");
    long long loss_age_s = number(x, FACTS_FEEDS, row, "loss_age_s");

    /* Prefer this member's own failure, and keep the most recent loss. */
    if (is(state, "failing") && (w->failing == NO_ROW || member == x->self)) {
        w->failing = row;
    }
    if (loss_age_s != 0 && (w->lossy == NO_ROW || loss_age_s < number(x, FACTS_FEEDS, w->lossy, "loss_age_s"))) {
        w->lossy = row;
    }
    w->stopped = is(state, "stopped") ? row : w->stopped;
    w->is_running = w->is_running || !is(state, "stopped");
    w->sender = is(state, "working") ? member : w->sender;
    w->lag_s = lag_s > w->lag_s ? lag_s : w->lag_s;
}

/* Reports the webhook's worst problem: it cannot deliver, it has stopped on every member, or it is behind. */
static void check_delivery(struct exam *x, const struct webhook_facts *w)
{
    struct finding f = {.level = FINDING_WARNING, .check = CHECK_WEBHOOK_FAILING, .member = w->sender};

    if (w->failing != NO_ROW) {
        f.member = number(x, FACTS_FEEDS, w->failing, "member");
        f.problem = say("The webhook cannot deliver, and is %lld s behind", w->lag_s);
        f.advice = say("The last error on member %lld: %s. Mend the receiver, or the URL of --webhook, before the "
                       "changes outgrow --changes-keep. It keeps trying. To see its state:",
            (long long)f.member, text(x, FACTS_FEEDS, w->failing, "problem"));
    } else if (w->stopped != NO_ROW && !w->is_running) {
        f.member = number(x, FACTS_FEEDS, w->stopped, "member");
        f.problem = say("The webhook has stopped, and no member sends it");
        f.advice = say("Its process on member %lld has ended, hangs or is cut off. Start it again, on that machine:",
            (long long)f.member);
        f.command = webhook_command(x, f.member);
    } else if (w->lag_s >= WEBHOOK_BEHIND_S) {
        f.check = CHECK_WEBHOOK_BEHIND;
        f.problem = say("The webhook is %lld s behind", w->lag_s);
        f.advice = w->sender != 0 ? say("Its receiver is slower than the writers, or does not answer. Check it. To see "
                                        "whether the lag shrinks:")
                                  : say("No member sends it. That needs a majority. "
                                        "The members' logs have the cause. To see their state:");
    } else {
        return;
    }
    if (f.command == NULL) {
        f.command = say("dust sql 'SELECT * FROM dust_feeds' %s", x->db);
    }
    findings_add(x->out, f);
}

/* Checks each change feed, and then the webhook as a whole, since only one member sends it at a time. */
static void check_feeds(struct exam *x)
{
    struct webhook_facts w = {.failing = NO_ROW, .stopped = NO_ROW, .lossy = NO_ROW};
    long long age_s;

    for (size_t i = 0; text(x, FACTS_FEEDS, i, "kind") != NULL; i++) {
        if (is(text(x, FACTS_FEEDS, i, "kind"), "webhook")) {
            note_webhook(x, i, &w);
        } else {
            check_feed(x, i);
        }
    }
    check_delivery(x, &w);
    age_s = number(x, FACTS_FEEDS, w.lossy, "loss_age_s");
    if (w.lossy != NO_ROW) {
        findings_add(x->out,
            (struct finding){age_s < RECENT_LOSS_S ? FINDING_WARNING : FINDING_ADVICE, CHECK_WEBHOOK_LOSS,
                number(x, FACTS_FEEDS, w.lossy, "member"), say("The webhook left out changes %lld s ago", age_s),
                say("A row was too large for the receiver, or the changes were no longer kept: the log of member "
                    "%lld says which. The receiver got an event with an error, and has to read those rows again. "
                    "Raise its limit on the size of a request, or --changes-keep. To see the changes that are kept, on "
                    "that machine:",
                    number(x, FACTS_FEEDS, w.lossy, "member")),
                say("dust changes %z", remedy_path(x, number(x, FACTS_FEEDS, w.lossy, "member")))});
    }
}

/* Once alerts have been set up, they need two watchers, or the loss of a machine could go untold. It is only advice, because
 * the operator may have ended them. */
static void check_watchers(struct exam *x)
{
    unsigned n_known = 0, n_running = 0;

    for (size_t i = x->n_starts; i < x->n_records; i++) {
        if (is(started(x, i, START_KIND), START_ALERT)) {
            n_known++;
            n_running += is(started(x, i, START_STATE), START_ALIVE);
        }
    }
    if (n_known != 0 && n_running < (x->n_members > 1 ? 2U : 1U)) {
        findings_add(
            x->out, (struct finding){FINDING_ADVICE, CHECK_FEW_WATCHERS, 0,
                        say(n_running == 0 ? "No machine sends alerts any more"
                                           : "Only one machine sends alerts, so nobody would be told of its loss"),
                        say("Give --alert to `dust setup` on every machine, or run this on each:"),
                        say("dust doctor %s --alert TARGET", x->db)});
    }
}

void services_check(struct exam *x)
{
    check_archives(x);
    check_watchers(x);
    check_feeds(x);
}
