#include "tools/dust/run/files/query_plan.h"

#include <stdio.h>
#include <string.h>

#define NAME_SIZE 64
#define COLUMN_DETAIL 3
#define OWN_PREFIX "dust_" /* of the tables that describe the cluster */

/* The tables whose size is limited by the number of members, directories, mounts or databases, of which a pack is one. The store's
 * `skipped` has at most 100 rows for a member, and `unstored` only the files over --files-max that are on their way. */
static const char *const small_tables[] = {"birth", "database_status", "directory", "handover", "member", "mount",
    "needed", "pack", "seeded", "skipped", "sqlite_master", "state", "stop", "unstored", NULL};

/* The partial indexes that have only the rows with work to be done. */
static const char *const work_lists[] = {"dirty", NULL};

static const char *const exemptions[] = {NOT_RECURRING, FIRST_ROWS, NULL};

static bool is_listed(const char *const *list, const char *name)
{
    while (*list != NULL && strcmp(*list, name) != 0) {
        list++;
    }
    return *list != NULL;
}

static bool is_exempt(const char *text)
{
    for (const char *const *exemption = exemptions; *exemption != NULL; exemption++) {
        if (strstr(text, *exemption) != NULL) {
            return true;
        }
    }

    /* A pragma has no plan, and may act as soon as it is prepared. */
    return strncmp(text, "PRAGMA", strlen("PRAGMA")) == 0;
}

static bool exists(sqlite3 *db, const char *schema, const char *table)
{
    return sqlite3_table_column_metadata(db, schema, table, NULL, NULL, NULL, NULL, NULL, NULL) == SQLITE_OK;
}

/* A plan also names subqueries, which are no tables. The manifest's temp.skipped has no limit. */
static bool is_growing_table(sqlite3 *db, const char *name)
{
    const char *dot = strchr(name, '.'), *table = dot != NULL ? dot + 1 : name;

    if (strcmp(table, "skipped") == 0) {
        return exists(db, "temp", table);
    }
    if (strncmp(table, OWN_PREFIX, strlen(OWN_PREFIX)) == 0) {
        return false;
    }
    return !is_listed(small_tables, table) && exists(db, NULL, table);
}

static bool is_scan(sqlite3 *db, const char *step)
{
    const char *index = strstr(step, " INDEX ");
    char verb[NAME_SIZE], name[NAME_SIZE];

    if (sscanf(step, "%63s %63s", verb, name) != 2 || strstr(step, " VIRTUAL TABLE ") != NULL) {
        return false;
    }
    if (index != NULL && is_listed(work_lists, index + strlen(" INDEX "))) {
        return false;
    }

    /* SQLite builds an automatic index by a scan, each time that the statement runs. */
    return (strcmp(verb, "SCAN") == 0 || strstr(step, " AUTOMATIC ") != NULL) && is_growing_table(db, name);
}

bool query_plan_has_scan(sqlite3 *db, const char *text, char *step, int step_size)
{
    char *explain = is_exempt(text) ? NULL : sqlite3_mprintf("EXPLAIN QUERY PLAN %s", text);
    sqlite3_stmt *plan = NULL;
    bool has_scan = false;

    if (explain != NULL && sqlite3_prepare_v2(db, explain, -1, &plan, NULL) == SQLITE_OK) {
        while (!has_scan && sqlite3_step(plan) == SQLITE_ROW) {
            sqlite3_snprintf(step_size, step, "%s", sqlite3_column_text(plan, COLUMN_DETAIL));
            has_scan = is_scan(db, step);
        }
    }
    sqlite3_finalize(plan);
    sqlite3_free(explain);
    return has_scan;
}
