#include "tools/dust/doctor/findings/silent_findings.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "raft/identity/start_file.h"
#include "tools/dust/doctor/findings/member_findings.h"
#include "tools/dust/doctor/findings/remedy.h"
#include "vfs/disk/hostlock.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/report.h"

/* Returns the process that holds the member's host lock, as hostlock_holder does. */
static long host_process(const char *first)
{
    struct hostlock lock = {.fd = open(DATA_FILE(first, DATA_HOST), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)};
    long pid = lock.fd >= 0 ? hostlock_holder(&lock) : 0;

    hostlock_close(&lock);
    return pid;
}

/* Gives a value of dust_starts from the start records in the data directory. It has no other table. */
static const char *value(void *records, enum fact_table table, size_t row, const char *column)
{
    struct start_record record;
    size_t offset = 0;

    for (size_t i = 0; i <= row; i++) {
        if (table != FACTS_STARTS || !start_records_next(records, &offset, &record)) {
            return NULL;
        }
    }
    for (enum start_field i = 0; i < START_FIELDS; i++) {
        if (is(column, start_field_name(i))) {
            return record.field[i];
        }
    }
    return NULL;
}

/* Returns what the running member waits for, or NULL if it does not wait. */
static const char *why_waiting(const char *first, const struct start_records *records)
{
    struct start_record record;

    if (host_process(first) == 0) {
        return NULL;
    }
    for (size_t offset = 0; start_records_next(records, &offset, &record);) {
        if (start_record_has(&record, START_STATE, START_ALIVE) && !start_record_has(&record, START_WAITING, "")) {
            return record.field[START_WAITING];
        }
    }

    /* An application that hosts the member has no start record, so its files have to tell. */
    if (access(DATA_FILE(first, "bootstrap"), F_OK) == 0) {
        return REPORT_BOOTSTRAPPING;
    }
    return access(DATA_FILE(first, DATA_MEMBER), F_OK) != 0 ? REPORT_JOINING : NULL;
}

bool silent_member_waits(const char *first, char out[ERR_TEXT_MAX])
{
    static struct start_records records;
    const char *why;

    start_records_load(DATA_DIR(first), &records);
    why = why_waiting(first, &records);
    snprintf(out, ERR_TEXT_MAX, "%s", why != NULL ? why : "");
    return why != NULL;
}

static void describe_wait(const struct exam *x, const char *why, struct finding *f)
{
    size_t row = remedy_main_start(x, x->self);

    f->check = CHECK_WAITING;
    f->problem = say("This member is %s", why != NULL ? why : "starting, or is copying the cluster's data");
    if (why != NULL && strstr(why, REPORT_BOOTSTRAPPING) == why && row != NO_ROW) {
        f->advice = say("It goes on by itself. Start each member that is not running, on its machine, with its own "
                        "address and the same key:");
        f->command = remedy_add_member(x, row);
    } else {
        f->advice = say("It goes on by itself, and its log says more. To see when it is done:");
        f->command = say("dust ready %s", x->db);
    }
}

static void describe_stall(const struct exam *x, long pid, struct finding *f)
{
    f->problem = say("This member's host process does not answer");
    if (pid > 0) {
        f->advice = say(
            "It is stopped or stuck. If it stays so, kill it, so that another process can take over. To resume it:");
        f->command = say("kill -CONT %ld", pid);
    } else {
        f->advice =
            say("It is stopped or stuck, in another container. Resume or restart that one. To see when it answers:");
        f->command = say("dust ready %s", x->db);
    }
}

static void describe_stop(const struct exam *x, struct finding *f)
{
    size_t main_row = remedy_main_start(x, x->self);

    f->problem = say("This member is not running");
    for (size_t i = 0; i < x->n_starts; i++) {
        if (i != main_row) {
            f->advice = say("%zIt has also run `%z`. ", f->advice, remedy_start(x, i));
        }
    }
    f->advice = say(
        "%zIf it has a service or a container, start that. Otherwise start it%z:", f->advice, remedy_place(x, x->self));
    f->command = remedy_restart(x, x->self);
}

/* Adds a finding that explains why a member does not answer: it cannot be opened, or is stalled, waiting or stopped. */
void findings_of_silent_member(const char *path, const char *first, enum silence why, struct findings *out)
{
    static struct start_records records;
    const struct facts facts = {.path = path, .first = first, .value = value, .tables = &records};
    struct finding f = {.level = FINDING_CRITICAL, .check = CHECK_OFFLINE};
    struct exam x;

    start_records_load(DATA_DIR(first), &records);
    exam_init(&x, &facts, out);
    if (why == SILENCE_CANNOT_OPEN) {
        f.problem = say("This member is running, but cannot be opened");
        f.advice = say("If its files were moved, put them back. To see the cause:");
        f.command = say("dust status %s", x.db);
    } else if (why == SILENCE_STALLED) {
        describe_stall(&x, host_process(first), &f);
    } else if (host_process(first) != 0) {
        describe_wait(&x, why_waiting(first, &records), &f);
    } else {
        describe_stop(&x, &f);
    }
    findings_add(out, f);
    members_check_own_disk(&x);
    exam_deinit(&x);
}
