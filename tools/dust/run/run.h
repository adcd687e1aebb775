#ifndef DUST_TOOLS_RUN_RUN_H
#define DUST_TOOLS_RUN_RUN_H

#include "tools/dust/cli/command.h"

/* `dust run`. Returns an exit code, unless the process becomes the program. */
int run_run(struct request *r);

/* `dust exec`. Returns an exit code. */
int run_exec(struct request *r);

#endif
