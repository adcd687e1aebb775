#include "tools/dust/common/soundness.h"

#include <stddef.h>

static int compare_nothing(void *ctx, int n_a, const void *a, int n_b, const void *b)
{
    (void)ctx, (void)n_a, (void)a, (void)n_b, (void)b;
    return 0;
}

/* Supplies a dummy for any collation that is asked for. */
void soundness_invent_collation(void *ctx, sqlite3 *db, int encoding, const char *name)
{
    (void)ctx;
    sqlite3_create_collation(db, name, encoding, NULL, compare_nothing);
}

/* An index can use a collation or a function of the program that made the file. Its entries cannot be compared with the
 * table then, but the quick check still reads every page. */
int soundness_check(sqlite3 *db, sqlite3_stmt **check)
{
    int rc = sqlite3_prepare_v2(db, "PRAGMA integrity_check(1)", -1, check, NULL);

    if ((rc & 0xff) == SQLITE_ERROR) {
        sqlite3_collation_needed(db, NULL, soundness_invent_collation);
        rc = sqlite3_prepare_v2(db, "PRAGMA quick_check(1)", -1, check, NULL);
    }
    return rc == SQLITE_OK ? sqlite3_step(*check) : rc;
}
