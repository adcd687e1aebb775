/* start_table - the start records of all members (identity/start_record.h). This member's are read from its data directory
 * once a second, and get the states of its programs. reports.h carries them to the others.
 *
 *   idle ──a second has passed, or a program has changed its state──▶ reading in the thread pool ──▶ idle
 *
 * Invariant: a member's records count as current only if they have the hash that its health line names.
 *
 * Failure cases
 *   - A member is down: its records stay, for as long as a process that has them runs.
 *   - A feed or a webhook was killed: its record says so, until another process hosts the member.
 *   - There is no memory for them: they are not current, and are asked for again.
 *   - The file system hangs: only the reading waits.
 *
 * Event loop only, except where noted. */
#ifndef DUST_RAFT_HEALTH_START_TABLE_H
#define DUST_RAFT_HEALTH_START_TABLE_H

#include "raft/core/state.h"
#include "raft/identity/start_record.h"
#include "raft/net/health_line.h"
#include "raft/net/http_url.h"

/* Allocates the state. NULL: out of memory. */
struct start_table *start_table_new(void);
void start_table_deinit(struct node *n);

/* Brings this member's records up to date, and fills in the part of its line that is about records. */
void start_table_summarize(struct node *n, struct health_line *line);

/* Takes a copy of bytes of any origin. */
void start_table_put(struct node *n, raft_id id, const void *bytes, size_t size);

/* The last that are known of the member, or NULL. */
const struct start_records *start_table_get(const struct node *n, raft_id id);

/* The values of its record START_MEMBER, or "". The second reads an age from those of the line's member. */
#define ARCHIVE_LAG_VALUE "archive_behind_since_ms"
const char *start_table_values(const struct node *n, raft_id id);
uint64_t start_table_age_ms(const struct node *n, const struct health_line *line, const char *name);

bool start_table_is_current(const struct node *n, const struct health_line *line);

/* Publishes the URL of this member's HTTP server for five seconds, in an auxiliary record. "" withdraws it. Any thread. */
void start_table_set_url(struct node *n, const char *url);

/* Empty if the member has none, or the leader has not heard from it for five seconds. Without a leader, the last that is known. */
void start_table_get_url(struct node *n, raft_id id, char out[HTTP_URL_MAX]);

#endif
