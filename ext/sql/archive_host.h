/* archive_host - the host process's side of archive_api.h, and the archivers' rows in dust_archives and dust_status.
 *
 * Each call has one blob as its argument and one as its answer, so that it travels between processes like a SQL
 * function. A later version may add to the end of either. */
#ifndef DUST_EXT_SQL_ARCHIVE_HOST_H
#define DUST_EXT_SQL_ARCHIVE_HOST_H

#include "ext/sql/call.h"
#include "raft/node/archive_calls.h"
#include "raft/replication/archivers.h"

enum archive_call {
    ARCHIVE_CALL_VERSION,  /* a number in the page store, 8 bytes, and a node_question, 1 byte ▶ a version */
    ARCHIVE_CALL_READ_LOG, /* a cursor ▶ records */
    ARCHIVE_CALL_REPORT,   /* a report ▶ nothing */
    ARCHIVE_CALL_OTHERS,   /* a URL, as in a report ▶ 1 byte: whether another member goes on archiving to it */
    ARCHIVE_CALLS
};

extern const struct callable archive_calls[ARCHIVE_CALLS];

void archive_pack_cursor(struct pack *k, const struct log_cursor *cursor);
void archive_pack_text(struct pack *k, const char *text);
void archive_pack_report(struct pack *k, const struct archiver_report *report);
bool archive_unpack_version(struct unpack *k, struct node_version *version);

#define ARCHIVES_COLUMNS 10
#define ARCHIVES_SCHEMA                                                                                                \
    "CREATE TABLE x(target TEXT, state TEXT, archived_index INTEGER, lag_ms INTEGER, snapshot_time TEXT, "             \
    "errors INTEGER, last_error_time TEXT, last_error TEXT, check_time TEXT, restore_problem TEXT)"

/* The rows of dust_archives. */
int archive_fill_table(struct hosted *h, const struct cell *args, struct rows *r, struct err *e);

/* Adds the rows of dust_status that sum them up. */
void archive_add_status(struct hosted *h, struct rows *r);

#endif
