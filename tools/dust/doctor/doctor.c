/* dust doctor: prints the findings (tools/dust/doctor/findings/findings.h) of a running member. It never starts the member. */
#include <stdio.h>
#include <string.h>

#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/output.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/doctor/examination.h"
#include "tools/dust/doctor/findings/protection.h"
#include "tools/dust/doctor/subcommands.h"
#include "tools/dust/restore/saved_files.h"
#include "tools/dust/run/database_file/names.h"

#define DOCTOR_TIMEOUT_MS 5000

/* The exit codes are those of a Nagios plugin: the level of the worst finding, or this one. */
#define COULD_NOT_LOOK 3
_Static_assert(FINDING_ADVICE == 0 && FINDING_WARNING == 1 && FINDING_CRITICAL == 2, "they are exit codes");
_Static_assert(COULD_NOT_LOOK == EXIT_BUSY, "with which a deadline ends the process");

/* Ends the line that calls a cluster healthy. */
static void print_risks(const struct findings *found)
{
    const char *machine = NULL, *data = NULL;

    for (const struct finding *f = found->list; f < found->list + found->n; f++) {
        if (f->check == CHECK_VOTERS && strcmp(f->problem, ONE_VOTER) == 0) {
            machine = "the loss of its only voter's machine";
        } else if (f->check == CHECK_NO_ARCHIVE) {
            data = "a bad DELETE or the loss of all disks";
        }
    }
    if (machine != NULL && data != NULL) {
        printf(" It would not survive %s, %s.", machine, data);
    } else if (machine != NULL || data != NULL) {
        printf(" It would not survive %s.", machine != NULL ? machine : data);
    }
    putchar('\n');
}

static void print_text(const struct findings *found)
{
    for (const struct finding *f = found->list; f < found->list + found->n; f++) {
        finding_print(f);
    }
    if (found->n == 0 || found->list[0].level == FINDING_ADVICE) {
        fputs("The cluster is healthy.", stdout);
        print_risks(found);
    }
}

/* Names what the cluster lacks by this store, and stops expecting it. Returns an exit code. */
static int accept_in(const char *path, void *request)
{
    const struct request *r = request;
    struct findings lacks = {.n = 0};
    sqlite3 *store = NULL;
    int rv = open_running(r, path, &store);

    if (rv != EXIT_OK) {
        return rv;
    }
    sqlite3_busy_timeout(store, r->timeout_ms);
    sqlite3_exec(store, "PRAGMA dust_statements = off", NULL, NULL, NULL);
    protection_findings(r->args[0], store, &lacks);
    if (lacks.n != 0 && !protection_accept(store)) {
        rv = complain(
            EXIT_FAILED, "nothing was accepted, because the cluster cannot be written to. Try again with a majority");
    }
    for (size_t i = 0; rv == EXIT_OK && i < lacks.n; i++) {
        log_notice("accepted: %s", lacks.list[i].problem);
    }
    findings_free(&lacks);
    sqlite3_close(store);
    return rv;
}

/* A member that is stopped has to stay so, and the examination says why nothing was accepted. */
static int accept_losses(struct request *r)
{
    char first[REAL_PATH_SIZE], home[PATH_SIZE];

    if (!is_member(first_database_named(r->args[0], first)) || ready_host_pid(first) == 0) {
        return EXIT_OK;
    }
    return saved_files_visit_stores(names_directory_of(first, home), 1, accept_in, r);
}

/* Prints the findings as JSON. Each becomes a result row, which output.h puts into the command's one array. */
static bool print_json(const struct findings *found)
{
    static const char sql[] =
        "SELECT ? AS level, ? AS \"check\", nullif(?, 0) AS member, ? AS problem, ? AS advice, ? AS command";
    sqlite3_stmt *stmt = NULL;
    sqlite3 *db = NULL;
    bool ok = sqlite3_open(":memory:", &db) == SQLITE_OK && sqlite3_prepare_v2(db, sql, -1, &stmt, NULL) == SQLITE_OK;

    for (size_t i = 0; ok && i < found->n; i++) {
        const struct finding *f = &found->list[i];

        sqlite3_reset(stmt);
        sqlite3_bind_text(stmt, 1, finding_level_name(f->level), -1, SQLITE_STATIC);
        sqlite3_bind_text(stmt, 2, finding_check_name(f->check), -1, SQLITE_STATIC);
        sqlite3_bind_int64(stmt, 3, f->member);
        sqlite3_bind_text(stmt, 4, f->problem, -1, SQLITE_STATIC);
        sqlite3_bind_text(stmt, 5, f->advice, -1, SQLITE_STATIC);
        sqlite3_bind_text(stmt, 6, f->command, -1, SQLITE_STATIC);
        ok = print_rows(stmt, true) == SQLITE_OK;
    }
    sqlite3_finalize(stmt);
    sqlite3_close(db);
    return ok;
}

/* Runs `dust doctor`: examines the member, and prints the findings. */
int run_doctor(struct request *r, struct findings found)
{
    int rv;

    r->timeout_ms = r->timeout_given ? r->timeout_ms : DOCTOR_TIMEOUT_MS;
    r->timeout_given = true;
    rv = r->accepts ? accept_losses(r) : EXIT_OK;
    if (rv != EXIT_OK || examine_member(r, r->args[0], !r->json, &found) != EXIT_OK) {
        findings_free(&found);
        return COULD_NOT_LOOK;
    }

    /* The exit status is the level of the worst finding, which comes first. */
    rv = found.n != 0 ? (int)found.list[0].level : EXIT_OK;
    if (found.is_incomplete || (r->json && !print_json(&found))) {
        rv = complain(COULD_NOT_LOOK, "out of memory");
    } else if (!r->json) {
        print_text(&found);
    }
    findings_free(&found);
    return rv;
}
