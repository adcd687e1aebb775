/* subcommands - `dust doctor`, which main() calls. Each returns an exit code. */
#ifndef DUST_TOOLS_DUST_DOCTOR_SUBCOMMANDS_H
#define DUST_TOOLS_DUST_DOCTOR_SUBCOMMANDS_H

#include "tools/dust/cli/command.h"
#include "tools/dust/doctor/findings/finding_list.h"

/* `found` has what the caller has found already, and is freed. */
int run_doctor(struct request *r, struct findings found);

#endif
