/* command_table - every subcommand, in the order of `dust help`. main.c has the function of each. */
#ifndef DUST_TOOLS_DUST_COMMAND_TABLE_H
#define DUST_TOOLS_DUST_COMMAND_TABLE_H

#include "tools/dust/cli/command.h"

extern const struct command command_table[COMMANDS];

/* Returns NULL if there is no such subcommand. */
const struct command *command_named(const char *name);

/* Is it `dust run` or `dust exec`? */
bool command_runs_program(const struct command *c);

#endif
