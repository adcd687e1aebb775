#include "tools/dust/doctor/alert/watch.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "raft/identity/start_file.h"
#include "tools/dust/cli/stop.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/doctor/alert/looks.h"
#include "tools/dust/doctor/alert/survey.h"
#include "tools/dust/doctor/alert/target.h"
#include "vfs/util/clock.h"
#include "vfs/util/wall_clock.h"

#define STEP_MS 1000
#define PROBE_MS 10000U
#define HUNG_MS (4 * ALERT_DELIVERY_MS)
#define LATE_S 60U

static struct {
    const char *path, *application;
    struct watcher watcher;
    struct survey survey;
    struct look look;
    struct start_file file;
    uint64_t probed_ms;
} own;

/* ---- the record ---- */

/* Takes over the notice of the last watcher on this machine. False: that one still runs. */
static bool recall_notice(void)
{
    static struct start_records records;
    struct start_record record;
    char first[REAL_PATH_SIZE];

    start_records_load_auxiliary(DATA_DIR(first_database_named(own.path, first)), &records);
    for (size_t offset = 0; start_records_next(&records, &offset, &record);) {
        if (start_record_has(&record, START_KIND, START_ALERT)) {
            notice_decode(record.field[START_STATUS], &own.watcher.notice);
            own.watcher.notice.has_claim = false;
            return start_record_has(&record, START_STATE, START_STOPPED);
        }
    }
    return true;
}

/* A restore or a new start of the member replaces its state directory. */
static void close_if_replaced(void)
{
    struct stat opened, named;

    if (own.file.is_open && fstat(own.file.fd, &opened) == 0 &&
        (stat(own.file.path, &named) != 0 || named.st_ino != opened.st_ino)) {
        close(own.file.fd);
        own.file = (struct start_file){.is_open = false};
    }
}

/* The operator may be restoring the directory of a member that is down, so a new file goes there only for a lone alert. After a failure
 * the notice is still in memory, and the next step tries again. */
static void publish(void)
{
    static char values[START_VALUES_SIZE];
    const struct start_record record = {{[START_KIND] = START_ALERT, [START_NAME] = "", [START_STATUS] = values}};
    char first[REAL_PATH_SIZE];

    close_if_replaced();
    if (own.file.is_open || own.survey.is_member_up || own.watcher.notice.lone.exists) {
        notice_encode(&own.watcher.notice, values);
        (void)start_file_write(&own.file, DATA_DIR(first_database_named(own.path, first)), &record);
        start_file_renew(&own.file, HUNG_MS);
    }
}

/* ---- the log ---- */

static bool has_finding(const struct look *look, const struct seen_finding *wanted)
{
    for (const struct seen_finding *f = look->list; f < look->list + look->n; f++) {
        if (f->level == wanted->level && f->member == wanted->member && strcmp(f->check, wanted->check) == 0) {
            return true;
        }
    }
    return false;
}

static void log_changes(const struct look *before, const struct look *now)
{
    for (const struct seen_finding *f = before->list; f < before->list + before->n; f++) {
        if (f->level != FINDING_ADVICE && !has_finding(now, f)) {
            log_notice("no longer found: %s", f->text);
        }
    }
    for (const struct seen_finding *f = now->list; f < now->list + now->n; f++) {
        if (has_finding(before, f)) {
            continue;
        }
        if (f->level == FINDING_CRITICAL) {
            complain(EXIT_FAILED, "critical: %s", f->text);
        } else if (f->level == FINDING_WARNING) {
            log_warning("%s", f->text);
        } else {
            log_notice("advice: %s", f->text);
        }
    }
}

/* ---- a step ---- */

static bool deliver(const struct alert_message *m)
{
    char text[ALERT_TEXT_SIZE + 64], when[TIME_TEXT_SIZE], why[ERR_TEXT_MAX];
    bool is_late = (uint64_t)time(NULL) > m->time_s + LATE_S;

    snprintf(text, sizeof text, "%s%s%s%s", m->text, is_late ? " (Delayed since " : "",
        is_late ? time_text(m->time_s * 1000000, when) : "", is_late ? ".)" : "");
    if (!alert_deliver(own.application, m->kind, text, why)) {
        log_warning("the %s was not delivered, and will be repeated: %s", alert_kind_name(m->kind), why);
        return false;
    }
    log_notice("sent the %s: %s", alert_kind_name(m->kind), text);
    return true;
}

static void step(void)
{
    struct watcher *w = &own.watcher;
    const struct alert_message *message;
    bool has_looked = looks_take(&own.look);

    if (has_looked) {
        log_changes(&w->look, &own.look);
    }

    /* An election or a restart is over before the others' addresses matter. */
    if (w->out_of_touch_ms != 0 && clock_ms() - w->out_of_touch_ms >= PROBE_MS &&
        clock_ms() - own.probed_ms >= PROBE_MS) {
        survey_addresses(&w->notice.members, &own.survey);
        own.probed_ms = clock_ms();
    }
    survey_member(own.path, &own.survey);
    message = watcher_step(w, &own.survey, has_looked ? &own.look : NULL);
    publish();
    if (message != NULL) {
        bool is_delivered = deliver(message);

        watcher_note_delivery(w, is_delivered, clock_ms());
        publish();
    }
}

int alert_watch(const struct request *r)
{
    static char remedy[ALERT_TEXT_SIZE / 4];
    int rv = alert_check_target(r->alert);

    if (rv != EXIT_OK) {
        return rv;
    }
    own.path = r->args[0];
    own.application = alert_application(r);
    if (!recall_notice()) {
        return complain(EXIT_FAILED, "another `dust doctor --alert` watches %s already. Stop that one first", own.path);
    }
    snprintf(remedy, sizeof remedy, "For the remedies, run dust doctor on %.64s.", alert_machine());
    own.watcher.remedy = remedy;
    complain_with_times();
    rv = looks_start();
    if (rv != EXIT_OK) {
        return rv;
    }

    /* Stopping needs no cluster, and a delivery that is under way has to be recorded. */
    stop_orderly(own.path);
    stop_finishing();
    log_notice("watching %s", own.path);
    do {
        step();
    } while (stop_wait(STEP_MS) == 0);
    return EXIT_OK;
}
