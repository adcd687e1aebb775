/* flags - reads the command line, and the variables that stand in for flags, by the table in flag_table.h.
 *
 * A flag overrides its variable. The functions with an int print an error, and return an exit code. */
#ifndef DUST_TOOLS_FLAGS_H
#define DUST_TOOLS_FLAGS_H

#include "tools/dust/cli/flag_table.h"

/* Fills in *r, whose `command` is set, and removes quotes and line endings from the variables. With --help it prints the help and
 * exits. member_options_finish has to follow. */
int flags_read_command_line(struct request *r, int argc, char **argv);

/* Writes the values of the archive's or the HTTP server's flags into the group's struct. In `serve` and `run`, these
 * flags need --archive or --http; without it their variables are ignored. */
int flags_read_group(const struct request *r, enum flag_group group, void *fields);

/* The text that the command line has for this flag, or NULL. */
const char *flags_given(const struct request *r, const char *name);

/* The name of one flag of the group that is on the command line, or NULL. */
const char *flags_any_given(const struct request *r, enum flag_group group);

/* Warns if the time of this flag has not come yet. */
void flags_warn_of_future(const char *name, uint64_t time_us);

#endif
