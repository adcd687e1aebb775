/* flags - the options of ext/member/option_table.h on the command line, and how they reach the library.
 *
 * A flag overrides its variable. Both are checked here, so that an error names what the user typed. Then:
 *
 *   run                           Every flag is put into the environment, for the program.
 *   serve, start, join, restore   The options of SCOPE_MEMBER go into the URI, and leave the environment together with
 *                                 DUST_DB. The others go into the environment, from where the library keeps some.
 *   the other subcommands         The options of SCOPE_KEPT go into the URI, so that they apply to this command only.
 */
#ifndef DUST_TOOLS_FLAGS_H
#define DUST_TOOLS_FLAGS_H

#include <stdio.h>

#include "ext/member/option_table.h"
#include "tools/dust/command.h"

/* Returns the option whose flag is the n bytes at `name`, or NULL if the subcommand has no such flag. */
const struct member_option *flags_find(const struct command *c, const char *name, size_t n);

/* Prints a line for each flag of the subcommand. */
void flags_help(const struct command *c, FILE *out);

/* Takes a flag's value. Returns an exit code. */
int flags_set(struct request *r, const struct member_option *opt, const char *value);

/* Takes the value of --timeout, for any subcommand. Returns an exit code. */
int flags_set_timeout(struct request *r, const char *value);

/* Adds the variables, once the command line has been read, and prepares the environment. Returns an exit code. */
int flags_finish(struct request *r);

#endif
