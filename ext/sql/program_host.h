/* program_host - the reports of `dust run` about its program (raft/health/programs.h): both ends of the call, and the table
 * dust_programs. */
#ifndef DUST_EXT_SQL_PROGRAM_HOST_H
#define DUST_EXT_SQL_PROGRAM_HOST_H

#include "ext/sql/call.h"
#include "raft/health/program_report.h"

#define PROGRAMS_COLUMNS 8
#define PROGRAMS_SCHEMA                                                                                                \
    "CREATE TABLE x(member INTEGER, is_self INTEGER, name TEXT, state TEXT, has_check INTEGER, restarts INTEGER, "     \
    "restart_age_s INTEGER, problem TEXT)"

extern const struct callable program_report_call;

/* In any process. */
int program_send_report(struct dfile *f, const struct program_report *report, struct program_advice *out);

int program_fill_table(struct hosted *h, const struct cell *args, struct rows *r, struct err *e);

#endif
