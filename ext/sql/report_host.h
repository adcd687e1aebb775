/* report_host - the tables dust_reports, dust_starts and dust_feeds, which the host process fills. */
#ifndef DUST_EXT_SQL_REPORT_HOST_H
#define DUST_EXT_SQL_REPORT_HOST_H

#include "ext/sql/call.h"
#include "raft/identity/start_record.h"

#define REPORTS_COLUMNS 14
#define REPORTS_SCHEMA                                                                                                 \
    "CREATE TABLE x(id INTEGER, is_current INTEGER, is_connected INTEGER, condition TEXT, database INTEGER, "          \
    "keys TEXT, refuses_key INTEGER, disk_free_bytes INTEGER, disk_bytes INTEGER, turn_process INTEGER, turn_age_ms "  \
    "INTEGER, lacks_read_lease INTEGER, unheard INTEGER, unheard_ms INTEGER)"

#define STARTS_COLUMN(constant, column) ", " #column " TEXT"
#define STARTS_CALL "dust_starts with status"
#define STARTS_COLUMNS (1 + START_FIELDS)
#define STARTS_SCHEMA "CREATE TABLE x(member INTEGER" START_FIELD_LIST(STARTS_COLUMN) ")"

#define FEEDS_COLUMNS 7
#define FEEDS_SCHEMA                                                                                                   \
    "CREATE TABLE x(member INTEGER, kind TEXT, state TEXT, lag_s INTEGER, status INTEGER, problem TEXT, "              \
    "loss_age_s INTEGER)"

int feeds_fill_table(struct hosted *h, const struct cell *args, struct rows *r, struct err *e);
int reports_fill_table(struct hosted *h, const struct cell *args, struct rows *r, struct err *e);
int starts_fill_table(struct hosted *h, const struct cell *args, struct rows *r, struct err *e);

#endif
