/* progress - the leader's record of one server, which cowsql's raft keeps private (struct raft_progress, compat.h). */
#ifndef DUST_RAFT_COWSQL_PROGRESS_H
#define DUST_RAFT_COWSQL_PROGRESS_H

#include "raft/cowsql/compat.h"

enum { PROGRESS_PROBING, PROGRESS_PIPELINING, PROGRESS_SENDING_SNAPSHOT };

/* Whether the library that is loaded lays the record out as compat.h says. */
bool progress_layout_matches(void);

/* The position of a server in a configuration; configuration->n if it is not there. */
unsigned progress_position(const struct raft_configuration *configuration, raft_id id);

/* NULL if this member does not lead, or the server is not in its configuration. */
struct raft_progress *progress_of(const struct raft *r, raft_id id);

/* A message to the server was lost: go back to one message for each heartbeat until it answers. */
void progress_lost(struct raft_progress *p);

#endif
