/* misspelled - finds the DUST_ variables that dust does not know. The library and the `dust` command both contain this
 * file. No state; any thread. */
#ifndef DUST_EXT_MEMBER_MISSPELLED_H
#define DUST_EXT_MEMBER_MISSPELLED_H

#include <stdbool.h>

#include "vfs/util/err.h"

/* `entry` is NAME=VALUE from the environment. Returns true if it looks like one of dust's variables but is none, and
 * then puts a warning into *e. The warning never shows the value, which may be a secret. */
bool misspelled_variable(const char *entry, struct err *e);

/* The variables that switch on a service of `dust serve` or `dust run`, which the library lacks. NULL ends the list. */
extern const char *const service_variables[];

#endif
