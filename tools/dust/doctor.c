/* dust doctor: prints the findings (tools/common/findings.h) of a running member. It never starts the member. */
#include <stdio.h>

#include "tools/common/complain.h"
#include "tools/dust/examination.h"
#include "tools/dust/output.h"
#include "tools/dust/subcommands.h"

#define DOCTOR_TIMEOUT_MS 5000

/* The exit codes are those of a Nagios plugin: the level of the worst finding, or this one. */
#define COULD_NOT_LOOK 3
_Static_assert(FINDING_ADVICE == 0 && FINDING_WARNING == 1 && FINDING_CRITICAL == 2, "they are exit codes");
_Static_assert(COULD_NOT_LOOK == EXIT_BUSY, "with which a deadline ends the process");

static void print_text(const struct findings *found)
{
    for (const struct finding *f = found->list; f < found->list + found->n; f++) {
        finding_print(f);
    }
    if (found->n == 0 || found->list[0].level == FINDING_ADVICE) {
        puts("The cluster is healthy.");
    }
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
int run_doctor(struct request *r)
{
    struct findings found = {.n = 0};
    int rv;

    r->timeout_ms = r->timeout_given ? r->timeout_ms : DOCTOR_TIMEOUT_MS;
    r->timeout_given = true;
    if (examine_member(r, r->args[0], !r->json, &found) != EXIT_OK) {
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
