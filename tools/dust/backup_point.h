/* backup_point - holds databases and the stores of --files at versions that belong together, for as long as they are copied.
 *
 * An older store would lack the files of new rows, and a newer one those of rows that were deleted meanwhile. So the read transactions
 * begin in quick succession, those of the stores last, and begin again if a store has changed in between.
 *
 * Failure case: one has changed each time. The stores are then a moment newer, and a warning says so. Results are exit codes. */
#ifndef DUST_TOOLS_DUST_BACKUP_POINT_H
#define DUST_TOOLS_DUST_BACKUP_POINT_H

#include <sqlite3.h>

#define BACKUP_POINT_MAX 64

/* The caller opens the connections, with the stores last. */
struct backup_point {
    sqlite3 *dbs[BACKUP_POINT_MAX];
    sqlite3_stmt *reads[BACKUP_POINT_MAX];
    int n;
};

int backup_point_hold(struct backup_point *p);

/* Copies one of them to a new, private file. */
int backup_point_copy(sqlite3 *db, const char *dest);

void backup_point_close(struct backup_point *p);

#endif
