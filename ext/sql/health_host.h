/* health_host - the table dust_health, which the host process fills. */
#ifndef DUST_EXT_SQL_HEALTH_HOST_H
#define DUST_EXT_SQL_HEALTH_HOST_H

#include "ext/sql/call.h"

#define HEALTH_COLUMNS 8
#define HEALTH_SCHEMA                                                                                                  \
    "CREATE TABLE x(id INTEGER, flush_ms INTEGER, is_slow INTEGER, clock_offset_ms INTEGER, disk_free_bytes INTEGER, " \
    "disk_bytes INTEGER, write_lock_ms INTEGER, archive_lag_ms INTEGER)"

int health_fill_table(struct hosted *h, const struct cell *args, struct rows *r, struct err *e);

/* Adds the row `behind_log` of dust_status, if a `stale` read may lack commits that the log has. */
void health_add_status(struct hosted *h, struct rows *r);

#endif
