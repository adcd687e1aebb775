/* saved_path - looks up one path in a saved store (export.h). It needs none of the packs.
 *
 * A path is relative to the member's root, like the name of a database. One in a directory outside the root, such as ../uploads/a, may
 * also be given as uploads/a. After a failure, which `error` holds, the store seems to be empty. */
#ifndef DUST_TOOLS_FILE_REPLICATION_SAVED_PATH_H
#define DUST_TOOLS_FILE_REPLICATION_SAVED_PATH_H

#include "tools/dust/common/member_path.h"
#include "tools/dust/run/files/settings.h"
#include "tools/dust/run/files/sql.h"

struct saved_path {
    struct sql store;
    struct err error;
    const char *store_name;
    int64_t seq;              /* the store's version */
    bool has_forgotten;       /* some of its tombstones are gone */
    char key[KEY_SIZE];       /* empty unless the store has an entry for the path, which may be a tombstone */
    char directory[PATH_MAX]; /* the name of the directory of --files in which that is */
    int64_t mode;             /* of the entry */
};

/* `store_name` is the store's name as a database, and has to stay valid. A missing file is an empty store. */
void saved_path_open(struct saved_path *p, const char *file, const char *store_name, const char *path);

/* Returns dust's code of the first failure. */
int saved_path_close(struct saved_path *p, struct err *e);

/* The entries at and below the path that are newer than this version, as rows of key, mode and size. Go on with sql_next. */
sqlite3_stmt *saved_path_changes(struct saved_path *p, int64_t seq);

/* The ids of the packs that have their bytes, likewise. */
sqlite3_stmt *saved_path_packs(struct saved_path *p);

/* The keys at and below the path whose last content could not be stored, likewise. */
sqlite3_stmt *saved_path_unstored(struct saved_path *p);

/* The path of a key. Returns `out`. */
const char *saved_path_of(struct saved_path *p, const char *key, char out[REAL_PATH_SIZE]);

/* Is the second path the first, or below it? */
bool saved_path_includes(const char *path, const char *other);

/* Finds a path that ends with the same name as this one. */
bool saved_path_namesake(struct saved_path *p, const char *path, char out[REAL_PATH_SIZE]);

#endif
