#include "tools/dust/run/files/superseded.h"
#include "tools/dust/run/files/store.h"

#include <string.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/run/files/sql.h"

/* The names are relative to the member's directory, which is ".". */
static bool includes(const char *outer, const char *inner)
{
    size_t n = strlen(outer);

    if (strcmp(outer, ".") == 0) {
        return strcmp(inner, "..") != 0 && strncmp(inner, "../", 3) != 0 && inner[0] != '/';
    }
    return strncmp(outer, inner, n) == 0 && (inner[n] == '\0' || inner[n] == '/');
}

static bool overlaps_any(struct sql *later, const char *name)
{
    sqlite3_stmt *row = sql_query(later, "SELECT name FROM seeded", "");

    while (row != NULL && !includes(name, sql_text(row, 0)) && !includes(sql_text(row, 0), name)) {
        row = sql_next(later, row);
    }
    sqlite3_reset(row);
    return row != NULL;
}

/* The grants of all locks of a cluster are numbered in one sequence. */
static int64_t last_token(struct sql *store)
{
    return sync_store_has_tables(store) ? sql_run(store, "SELECT token FROM state", "") : -1;
}

/* Makes the earlier store give up each directory that overlaps with one of the later store. */
static void withdraw_overlaps(struct sql *earlier, struct sql *later)
{
    const char *path = sqlite3_db_filename(earlier->db, "main");
    sqlite3_stmt *row = sql_query(earlier, "SELECT name FROM seeded", "");

    for (; row != NULL; row = sql_next(earlier, row)) {
        if (overlaps_any(later, sql_text(row, 0))) {
            log_warning(
                "%s has earlier files of %s, from under another name in --lock. They are not written out. To free "
                "its space, use `dust drop`",
                patterns_file_name(path), sql_text(row, 0));
            sql_run(earlier, "DELETE FROM seeded WHERE name = ?", "t", sql_text(row, 0));
        }
    }
}

/* Compares two saved stores by the tokens of their last holders. If `store` is the earlier, it gives up the directories
 * that both have. */
int superseded_withdraw(const char *store, const char *other)
{
    struct err e = {.code = DUST_OK};
    struct sql earlier, later;
    int64_t token;

    sql_open(&earlier, store, SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOFOLLOW, "unix", &e);
    sql_open(&later, other, SQLITE_OPEN_READONLY | SQLITE_OPEN_NOFOLLOW, "unix", &e);
    token = last_token(&earlier);
    if (token >= 0 && token < last_token(&later)) {
        withdraw_overlaps(&earlier, &later);
    }
    sql_close(&later);
    sql_close(&earlier);
    return e.code == DUST_OK ? EXIT_OK
                             : complain(EXIT_FAILED, "the databases are complete, but not the files: %s", e.text);
}
