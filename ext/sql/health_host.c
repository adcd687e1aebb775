#include "ext/sql/health_host.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "raft/node/health_calls.h"

/* Fills dust_health with a row for each member. A figure that a member has not reported stays NULL. */
int health_fill_table(struct hosted *h, const struct cell *args, struct rows *r, struct err *e)
{
    struct member_health *rows;
    unsigned count;
    int rv = node_health(h->node, &rows, &count, e);

    (void)args;
    for (unsigned i = 0; i < count; i++) {
        const struct health_line *line = &rows[i].line;
        struct cell *c = row_new(r);

        cell_int(&c[0], line->id);
        cell_int(&c[1], (line->flush_us + UINT64_C(999)) / 1000);
        cell_int(&c[2], (line->flags & HEALTH_SLOW) != 0);
        cell_int(&c[3], (uint64_t)line->clock_ms);
        if (line->disk_bytes != 0) {
            cell_int(&c[4], line->disk_free_bytes);
            cell_int(&c[5], line->disk_bytes);
        }
        if ((line->flags & HEALTH_WRITING) != 0) {
            cell_int(&c[6], line->write_lock_ms);
        }
        if ((line->flags & HEALTH_ARCHIVES) != 0) {
            cell_int(&c[7], rows[i].archive_lag_ms);
        }
    }
    free(rows);
    return rv;
}

/* Adds the row `behind_log` to dust_status if this member's log may have commits that a `stale` read lacks. */
void health_add_status(struct hosted *h, struct rows *r)
{
    static const char advice[] = "If the cluster cannot get a majority again, stop the member and run `dust recover`";
    uint64_t count = node_entries_left(h->node, h->db->id);
    char text[256];

    if (count == 0) {
        return;
    }
    if (count == NODE_LOG_UNREAD) {
        snprintf(text, sizeof text, "this member has not read its log, which may hold more commits. %s", advice);
    } else {
        snprintf(text, sizeof text, "this member's log has %" PRIu64 " more %s, which may be committed. %s", count,
            count == 1 ? "entry" : "entries", advice);
    }
    cell_text(r, row_new_named(r, "behind_log"), text);
}
