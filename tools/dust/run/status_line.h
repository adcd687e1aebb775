/* status_line - says in `systemctl status` where the application runs. Main thread only. */
#ifndef DUST_TOOLS_RUN_STATUS_LINE_H
#define DUST_TOOLS_RUN_STATUS_LINE_H

#include "ext/sql/lock_claim.h"
#include "raft/health/program_report.h"

/* `first` is the member's first database. `problem` is why the check fails, or why the last run ended. */
void status_line_update(const char *first, struct lock_claim *claim, enum program_state state, const char *problem);

#endif
