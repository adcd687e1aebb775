#include "tools/dust/cli/only_database.h"

#include <stdio.h>

#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/local_files.h"

/* Replaces the path of a --data directory with that of the program's database, if there is exactly one. */
int only_database_choose(const struct request *r, bool only_reads, const char **path, char room[REAL_PATH_SIZE])
{
    char first[REAL_PATH_SIZE], *only;
    sqlite3 *db;
    int rv;

    if (!names_directory(*path) || !local_files_has_data_flag(first_database_named(*path, first))) {
        return EXIT_OK;
    }
    if (only_reads) {
        connect_only_to_read();
    }
    rv = open_running(r, first, &db);
    if (rv != EXIT_OK) {
        return rv;
    }

    /* The query gives NULL unless the program has exactly one database. */
    only = one_text(db, "SELECT CASE count(*) WHEN 1 THEN min(path) END " PROGRAMS_DATABASES, NULL);
    if (only != NULL) {
        snprintf(room, REAL_PATH_SIZE, "%s", only);
        *path = room;
    } else if (!only_reads && is_directory_member(first)) {
        rv = complain(EXIT_USAGE,
            "%s does not have exactly one database. Name one of those that `dust databases %s` lists", *path, *path);
    }
    sqlite3_free(only);
    sqlite3_close(db);
    return rv;
}
