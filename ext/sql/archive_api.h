/* archive_api - how the command's archiver reaches a member. It is private: the two must be of the same version.
 *
 * The archiver gets the functions by binding a pointer to a `const struct archive_api *` to ARCHIVE_API_SQL, with the
 * type ARCHIVE_API_TYPE. They work in the host process and in client processes. Each takes a connection to the member,
 * which no other thread is using. */
#ifndef DUST_EXT_SQL_ARCHIVE_API_H
#define DUST_EXT_SQL_ARCHIVE_API_H

#include <sqlite3.h>

#include "ext/member/new_cluster.h"
#include "raft/identity/root.h"
#include "raft/node/archive_calls.h"
#include "raft/replication/archivers.h"

#define ARCHIVE_API_FUNCTION "dust archive"
#define ARCHIVE_API_SQL "SELECT \"" ARCHIVE_API_FUNCTION "\"(?)"
#define ARCHIVE_API_TYPE "dust archive api"

/* A read snapshot. */
struct pinned {
    struct node_version version; /* if its commit time is not known, the time is the present one */
    uint32_t page_size, n_pages; /* of dust's pages */
};

struct archive_api {
    const char *version; /* of dust */

    /* As node_version with NODE_LOG_END, NODE_OWN_VERSION and NODE_SHARED_START. */
    int (*head)(sqlite3 *db, struct node_version *out, struct err *e);
    int (*database_head)(sqlite3 *db, struct node_version *out, struct err *e);
    int (*shared_start)(sqlite3 *db, struct node_version *out, struct err *e);

    int (*load_root)(const char *first_path, struct root *out, struct err *e);

    /* As node_read_log, into `out`, which has LOG_RECORDS_MAX bytes. */
    int (*read_log)(sqlite3 *db, const struct log_cursor *from, uint8_t *out, size_t *len, struct err *e);

    /* Describes the snapshot of the connection's open read transaction. DUST_AGAIN: begin another transaction. */
    int (*describe_snapshot)(sqlite3 *db, struct pinned *out, struct err *e);

    /* Reads pages of that snapshot, as the log's deltas apply to them. */
    int (*read_pages)(sqlite3 *db, uint32_t first, uint32_t count, uint8_t *out, struct err *e);

    int (*report)(sqlite3 *db, const struct archiver_report *report, struct err *e);

    /* Does another member go on archiving to this target? False if that cannot be told. */
    bool (*others_archive)(sqlite3 *db, const char *url);

    void (*set_new_cluster_hooks)(const struct new_cluster_hooks *hooks);

    /* As in ext/member/restoring.h. */
    int (*restoring_begin)(const char *path, bool must_complete, struct err *e);
    void (*restoring_end)(const char *path);
};

extern const struct archive_api archive_api;

#endif
