/* health_calls - how this member is, and what the others have said about their health, for SQL threads. */
#ifndef DUST_RAFT_NODE_HEALTH_CALLS_H
#define DUST_RAFT_NODE_HEALTH_CALLS_H

#include "raft/health/programs.h"
#include "raft/net/health_line.h"
#include "vfs/util/err.h"
#include "vfs/write/turn.h"

struct node;

struct member_health {
    struct health_line line;
    uint64_t archive_lag_ms;
};

/* The lines that are recent. The caller frees *rows. */
int node_health(struct node *n, struct member_health **rows, unsigned *count, struct err *e);

struct member_report {
    struct health_line line; /* its last, of any age. Without one, only the id is set */
    bool is_recent;
    bool is_current; /* the line is recent, and `starts` is what it names */
    bool is_connected;
    struct turn_holder writer; /* only of this member: the oldest */
    struct start_records starts;
};

/* Of each member; while this one is offline, only of itself. The caller frees *reports. */
int node_reports(struct node *n, struct member_report **reports, unsigned *count, struct err *e);

/* This member's auxiliary records, as their files have them now. */
void node_load_auxiliary(struct node *n, struct start_records *out);

/* Does another member say that it goes on archiving to this target? */
bool node_others_archive(struct node *n, const char *url);

/* As programs_take_report and programs_advise. */
int node_report_program(struct node *n, const struct program_report *report, struct program_advice *out, struct err *e);

/* As programs_list. The caller frees *rows. */
int node_programs(struct node *n, struct program_row **rows, unsigned *count, struct err *e);

#define NODE_LOG_UNREAD UINT64_MAX

/* How many entries of the log a `stale` read of this database may lack (raft/replication/log_replay.h). It is 0 for a
 * member that keeps up with a leader, and NODE_LOG_UNREAD for one that has started without reading its log. */
uint64_t node_entries_left(struct node *n, uint64_t database);

#endif
