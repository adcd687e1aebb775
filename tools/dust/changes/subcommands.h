/* subcommands - those that show and reverse changes of rows, which main() calls. Each returns an exit code. */
#ifndef DUST_TOOLS_DUST_CHANGES_SUBCOMMANDS_H
#define DUST_TOOLS_DUST_CHANGES_SUBCOMMANDS_H

#include "tools/dust/cli/command.h"

int run_changes(struct request *r);
int run_diff(struct request *r);
int run_undo(struct request *r);

#endif
