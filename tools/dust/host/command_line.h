/* command_line - the command line of this `dust serve` or `dust run`, as the fields of a start record.
 *
 * Variables become flags, so that the command works in any shell. The exceptions are those for tuning, and the webhook's, which
 * is meant for secrets. The texts live as long as the process. False: memory has run out, or there is no current directory. */
#ifndef DUST_TOOLS_DUST_COMMAND_LINE_H
#define DUST_TOOLS_DUST_COMMAND_LINE_H

#include "raft/identity/start_record.h"
#include "tools/dust/host/plan.h"

/* Sets the directory and the parts of the command line. Call it once. */
bool command_line_describe(const struct plan *plan, struct start_record *out);

/* Then sets the fields that depend on the member's first database. */
bool command_line_locate(const struct request *r, const char *first, struct start_record *out);

#endif
