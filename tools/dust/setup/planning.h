/* planning - decides what `dust setup` is to write, checks that, shows it and asks. Nothing is changed yet. It returns exit codes. */
#ifndef DUST_TOOLS_SETUP_PLANNING_H
#define DUST_TOOLS_SETUP_PLANNING_H

#include "tools/dust/setup/installation.h"

int plan_first_machine(struct installation *in);

/* The invitation may be empty if the machine has its flags already, and has only lost its data. */
int plan_joining_machine(struct installation *in, const struct config *invitation);

/* For a machine that is set up: takes over the flags that may change. */
int plan_update(struct installation *in);

#endif
