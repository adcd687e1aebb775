/* subcommands - those of this folder, which main() calls. Each returns an exit code. */
#ifndef DUST_TOOLS_SETUP_SUBCOMMANDS_H
#define DUST_TOOLS_SETUP_SUBCOMMANDS_H

#include "tools/dust/cli/command.h"

int run_setup(struct request *r);
int run_doctor_with_units(struct request *r);
int run_invite(struct request *r);
int run_rehearse(struct request *r);
int run_pause(struct request *r);
int run_resume(struct request *r);

#endif
