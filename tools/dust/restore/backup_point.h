/* backup_point - holds databases and the stores of --files at versions that belong together, for as long as they are copied.
 *
 * An older store would lack the files of new rows, and a newer one those of rows that were deleted meanwhile. So the read transactions
 * begin in quick succession, those of the stores last, and begin again if a store has changed in between.
 *
 * Failure case: one has changed each time. The stores are then a moment newer, and a warning says so. Results are exit codes. */
#ifndef DUST_TOOLS_BACKUP_BACKUP_POINT_H
#define DUST_TOOLS_BACKUP_BACKUP_POINT_H

#include <sqlite3.h>

#include "vfs/util/err.h"

#define BACKUP_POINT_MAX 64

struct kept_packs {
    char *index;
    int lock;
};

/* The caller opens the connections, with the stores last. */
struct backup_point {
    sqlite3 *dbs[BACKUP_POINT_MAX];
    sqlite3_stmt *reads[BACKUP_POINT_MAX];
    int n;
    struct kept_packs kept[BACKUP_POINT_MAX];
    int n_kept;
};

/* From now until the point is closed, this machine does not delete the store's dropped packs. */
int backup_point_keep_packs(struct backup_point *p, const char *index);

/* Begins a read transaction on each connection, at versions that belong together. */
int backup_point_hold(struct backup_point *p);

/* Copies one of them to a new, private file. */
int backup_point_copy(sqlite3 *db, const char *dest);

/* The same for any connection. It prints no error, and returns dust's codes. */
int backup_point_try_copy(sqlite3 *db, const char *dest, struct err *e);

/* The first closes the connections. The second also lets the dropped packs be deleted. */
void backup_point_close_databases(struct backup_point *p);
void backup_point_close(struct backup_point *p);

#endif
