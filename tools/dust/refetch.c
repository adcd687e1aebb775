/* dust refetch: fetch a member's lost or replaced database from the other members. The library does the work when the
 * database is opened with refetch=1. */
#include <stdio.h>

#include "tools/common/complain.h"
#include "tools/dust/connect.h"
#include "tools/dust/progress.h"
#include "tools/dust/query.h"
#include "tools/dust/subcommands.h"

int run_refetch(struct request *r)
{
    const char *path = r->args[0];
    struct progress *progress = progress_begin("fetching", path, 0);
    sqlite3 *db;
    int rv;

    r->refetch = true;
    rv = open_member(r, path, &db);
    progress_end(progress);
    if (rv == EXIT_OK) {
        rv = print_answer(db, "SELECT printf('%s has the data of its cluster, as member %d.', ?, dust_id())", path);
        sqlite3_close(db);
    }
    return rv;
}
