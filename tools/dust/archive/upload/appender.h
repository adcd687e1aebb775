/* appender - writes the next object of a generation's log, so that no order of requests leaves a hole. See appender.c.
 * For the shipper's thread. */
#ifndef DUST_TOOLS_ARCHIVE_APPENDER_H
#define DUST_TOOLS_ARCHIVE_APPENDER_H

#include "tools/dust/archive/core/log_tail.h"

/* Set the first two fields, and leave the rest zero. */
struct appender {
    struct archive *archive;
    struct log_tail *tail; /* moves to each object that is written */

    bool leads;         /* the tail is its own, and it knows of no other writer */
    uint64_t bridge_to; /* the index after which another writer's objects go on, if that is after the tail */

    bool has_marked;
    struct header marked; /* what it last wrote to `latest` */

    bool must_confirm_start; /* it has written this start, and not read it back: */
    struct header start;

    bool is_unsettled; /* the outcome of this request is not known: */
    struct name name;
    struct header header;
    struct buffer stored;
};

void appender_free(struct appender *p);

/* Others may have written since its last object. */
void appender_step_back(struct appender *p);

static inline bool appender_must_bridge(const struct appender *p)
{
    return p->bridge_to > p->tail->header.to.at.index;
}

/* After the tail has been looked up again: repeats a request whose outcome is not known. */
int appender_settle(struct appender *p, struct err *e);

/* Writes the start or a gap. DUST_EXISTS: another writer was faster. */
int appender_put(struct appender *p, struct header *h, struct err *e);

/* Some time after it has written the start: writes it again if another writer's earlier start has replaced it. */
int appender_confirm_start(struct appender *p, struct err *e);

/* Writes some or all of the records that follow the tail, and sets *is_whole. `h` has the member and the snapshot.
 * DUST_EXISTS: the log has gone on. */
int appender_put_records(
    struct appender *p, struct header h, const struct buffer *records, bool *is_whole, struct err *e);

/* Writes `latest`. DUST_EXISTS: another writer has done so since its last time, and nothing is written. */
int appender_mark(struct appender *p, uint64_t snapshot, struct err *e);

#endif
