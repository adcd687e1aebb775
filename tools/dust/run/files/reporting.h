/* reporting - tells the log, this machine's commands (tools/dust/common/sync_status.h) and the other members how the files are. */
#ifndef DUST_TOOLS_FILE_REPLICATION_REPORTING_H
#define DUST_TOOLS_FILE_REPLICATION_REPORTING_H

#include "tools/dust/run/files/holder.h"

struct reporting {
    struct sync_status status;
    struct start_file file;
    char logged[ERR_TEXT_MAX];
    uint64_t problem_ms, written_ms, costs_ms;
};

/* Before files are written out, which may take long. */
void reporting_begin_following(struct sync *s, struct reporting *r);

/* After each step. The store has no transaction. For SYNC_WAIT_FAILURE, the reason is s->error. */
void reporting_follower(struct sync *s, struct reporting *r, enum sync_wait wait, const char *reason);
void reporting_holder(struct sync *s, struct reporting *r, struct holder *h);

void reporting_end(struct reporting *r);

#endif
