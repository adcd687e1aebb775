/* new_cluster - the first contents and the id of a new cluster. With `--restore-if-empty` the command supplies the
 * contents from an archive. All paths are full ones, and end with two NULs, as SQLite's file names do. */
#ifndef DUST_EXT_MEMBER_NEW_CLUSTER_H
#define DUST_EXT_MEMBER_NEW_CLUSTER_H

#include <sqlite3.h>
#include <stdbool.h>

#include "vfs/format/vid.h"
#include "vfs/util/err.h"

struct sqlite_lib;

/* They are called by the thread that opens the database, once it is certain that this member begins a new cluster. An
 * error makes the open fail. */
struct new_cluster_hooks {
    /* May a cluster with this id use the archive? It is zeros if the database has no origin. DUST_EXISTS: no, the
     * archive holds another cluster's data. */
    int (*check)(const struct vid *cluster, struct err *e);

    /* Restores the archive to the new file `to`. DUST_NOTFOUND: there is no archive yet. */
    int (*restore)(const char *to, struct err *e);

    /* Called before and after these. The member does not listen at its address meanwhile. */
    void (*hold_address)(bool is_held);
};

/* *hooks must stay valid until the process ends. */
void new_cluster_set_hooks(const struct new_cluster_hooks *hooks);

/* If there are hooks: restores a database that is missing or has no tables, and refuses one whose tables are not the
 * archive's. The connections that it opens have to stay plain ones. `has_directory`: this process has claimed the data
 * directory. */
int new_cluster_fill(struct sqlite_lib *lib, const char *path, bool has_directory, struct err *e);

/* The cluster that the plain database comes from (vfs/format/lineage.h), or zeros. */
struct vid new_cluster_origin(sqlite3_file *file);

/* Records it in a plain database, durably. `part_name` is as for origin_encode. */
int new_cluster_record_origin(
    sqlite3_vfs *base, const char *path, const struct vid *origin, const char *part_name, struct err *e);

/* An id for a new cluster on a database with this origin. */
struct vid new_cluster_choose_id(const struct vid *origin);

/* Is this a directory member with files that look like databases, as after a recovery? It opens none of them. */
bool new_cluster_has_databases(const char *first);

#endif
