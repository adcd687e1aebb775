/* feed_host - the reports of a change feed and a webhook (raft/health/feeds.h): both ends of the call, and the table dust_feeds. */
#ifndef DUST_EXT_SQL_FEED_HOST_H
#define DUST_EXT_SQL_FEED_HOST_H

#include "ext/sql/call.h"
#include "raft/health/feed_report.h"

#define FEEDS_COLUMNS 7
#define FEEDS_SCHEMA                                                                                                   \
    "CREATE TABLE x(member INTEGER, kind TEXT, state TEXT, lag_s INTEGER, status INTEGER, problem TEXT, "              \
    "loss_age_s INTEGER)"

extern const struct callable feed_report_call;

/* In any process. A report that does not arrive is replaced by the next. */
void feed_send_report(struct dfile *f, const struct feed_report *report);

int feed_fill_table(struct hosted *h, const struct cell *args, struct rows *r, struct err *e);

#endif
