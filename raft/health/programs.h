/* programs - what each `dust run` that stays on this member has reported about its program, and what it is told in return.
 *
 *   unknown ──a report──▶ known ──it says that it has gone, or is silent for PROGRAM_SILENT_MS──▶ unknown
 *
 * What the other members act on goes into this member's health line (reports.h), and the rest into its start records. Nothing
 * is stored, and the safety of the data
 * depends on none of it.
 *
 * Failure cases
 *   - The host process changes: the next reports bring everything back.
 *   - There is no leader: the other members' programs are not known. So no lock is given up for
 *     one of them, and nobody stays for one.
 *   - More than PROGRAMS_MAX report: the others get their advice, and are not listed.
 *
 * Event loop only. */
#ifndef DUST_RAFT_HEALTH_PROGRAMS_H
#define DUST_RAFT_HEALTH_PROGRAMS_H

#include "raft/health/program_report.h"
#include "raft/identity/start_record.h"
#include "raft/identity/start_values.h"
#include "raft/net/health_line.h"
#include "raft/net/roster.h"

#define PROGRAMS_MAX LOCKS_MAX
#define PROGRAM_SILENT_MS 3000U

/* A row of dust_programs. For another member, only the state, the restarts and what keeps it from its lock are known. */
struct program_row {
    uint64_t member;
    bool is_self;
    struct program_report report;
};
#define PROGRAM_ROWS_MAX (PROGRAMS_MAX + ROSTER_MAX)

struct node;

/* Allocates the state. NULL: out of memory. */
struct programs *programs_new(void);

void programs_take_report(struct node *n, const struct program_report *report);
struct program_advice programs_advise(struct node *n, const struct program_report *report);

/* Fills in the part of this member's line that is about programs. */
void programs_summarize(struct node *n, struct health_line *line);

/* Sets the values that the other members show of this one's programs. */
void programs_publish(struct node *n, char values[START_VALUES_SIZE]);

/* Copies the records, with the states of their programs. A program that has a lock but no record is added as a job. */
void programs_describe_starts(struct node *n, const struct start_records *stored, struct start_records *out);

/* As dust_programs has it. */
const char *program_state_name(enum program_state state);

/* `out` has room for PROGRAM_ROWS_MAX. Returns how many there are. */
unsigned programs_list(struct node *n, struct program_row *out);

#endif
