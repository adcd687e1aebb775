/* health_calls - what the members have said about their health, for SQL threads. */
#ifndef DUST_RAFT_NODE_HEALTH_CALLS_H
#define DUST_RAFT_NODE_HEALTH_CALLS_H

#include "raft/net/health_line.h"
#include "vfs/util/err.h"

struct node;

/* The lines that are recent. The caller frees *lines. */
int node_health(struct node *n, struct health_line **lines, unsigned *count, struct err *e);

#endif
