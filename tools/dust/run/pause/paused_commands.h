/* paused_commands - what a subcommand does on a machine whose directory is handed out (README.md).
 *
 * Only `dust resume` takes the databases back. `dust sql`, `dust exec` and `dust backup` use the plain files, and the other commands
 * that need a database are refused. No command starts a member on state that may be a copy. Main thread only. */
#ifndef DUST_TOOLS_PAUSE_PAUSED_COMMANDS_H
#define DUST_TOOLS_PAUSE_PAUSED_COMMANDS_H

#include "tools/dust/cli/command.h"

#define COMMAND_GOES_ON (-1)

/* Call it before the subcommand. Returns an exit code if it has refused that or carried it out. */
int paused_commands_look(const struct request *r);

#endif
