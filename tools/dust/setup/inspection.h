/* inspection - what `dust setup` finds out about the application's data before it stops anything. It returns exit codes. */
#ifndef DUST_TOOLS_SETUP_INSPECTION_H
#define DUST_TOOLS_SETUP_INSPECTION_H

#include "tools/dust/setup/installation.h"

/* For the first machine. It refuses a directory that lacks the service's databases, or whose databases another process has open.
 * Without a directory, it names the service's databases. */
int inspect_first_machine(const struct installation *in);

/* For another. It refuses a directory that has a database. */
int inspect_joining_machine(const struct installation *in);

#endif
