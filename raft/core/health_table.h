/* health_table - what each member last said about its health. health/reports.c fills it in. It is kept in memory only,
 * and safety depends on none of it. Event loop only. */
#ifndef DUST_RAFT_CORE_HEALTH_TABLE_H
#define DUST_RAFT_CORE_HEALTH_TABLE_H

#include "raft/core/state.h"
#include "raft/net/health_line.h"

#define HEALTH_FRESH_MS 3500U

/* Allocates the state. NULL: out of memory. */
struct health_table *health_table_new(void);

/* Takes over the line, unless it is of no member, or a newer one is known. */
void health_table_put(struct node *n, const struct health_line *line);

/* The member runs again, so it is no longer stopping, even if its first line has not arrived yet. */
void health_table_restarted(struct node *n, raft_id id);

/* The member's last line, with its age now. False: there is none. */
bool health_table_last(const struct node *n, raft_id id, struct health_line *out);

/* The same, if that is recent. */
bool health_table_fresh(const struct node *n, raft_id id, struct health_line *out);

/* Did its last line have one of these flags (enum health_flag)? A member whose disk is slow can be silent for seconds, so the age does not matter. */
bool health_table_has(const struct node *n, raft_id id, uint32_t flags);

/* Has it had an archiver in this time? One that stops in order closes its archiver before its last line. */
bool health_table_has_archived(const struct node *n, raft_id id, uint64_t within_ms);

#endif
