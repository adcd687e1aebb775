/* feeds - what this member's change feed and webhook, which may run in other processes, have last reported.
 *
 *   gone ──a report──▶ as reported ──it says that it has gone──▶ gone
 *                        ▲     └──it is silent for some seconds──▶ stopped
 *                        └──────────────────a report──────────────────┘
 *
 * All but the text goes to the other members in this member's health line (reports.h). Nothing is stored, and neither the data
 * nor the delivery depends on it.
 *
 * Failure cases
 *   - The host process changes: the next reports bring everything back.
 *   - There is no leader: the other members' feeds are not known, and their webhooks are missing or count as stopped.
 *   - Two processes of this member have a webhook: the idle one does not hide the other.
 *
 * Event loop only. */
#ifndef DUST_RAFT_HEALTH_FEEDS_H
#define DUST_RAFT_HEALTH_FEEDS_H

#include "raft/health/feed_report.h"
#include "raft/net/health_line.h"
#include "raft/net/roster.h"

/* A row of dust_feeds. */
struct feed_row {
    uint64_t member;
    struct feed_report report;
};
#define FEED_ROWS_MAX ((size_t)FEED_KINDS * ROSTER_MAX)

struct node;

/* Allocates the state. NULL: out of memory. */
struct feeds *feeds_new(void);

void feeds_take_report(struct node *n, const struct feed_report *report);

/* Fills in the part of this member's line that is about them. */
void feeds_summarize(struct node *n, struct health_line *line);

/* `out` has room for FEED_ROWS_MAX. Returns how many there are. */
unsigned feeds_list(struct node *n, struct feed_row *out);

#endif
