/* subcommands - those that keep a member running, which main() calls. Each returns an exit code. */
#ifndef DUST_TOOLS_DUST_HOST_SUBCOMMANDS_H
#define DUST_TOOLS_DUST_HOST_SUBCOMMANDS_H

#include "tools/dust/cli/command.h"

int run_serve(struct request *r);
int run_archive(struct request *r);

#endif
