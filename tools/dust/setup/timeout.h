/* How long the commands of this folder wait for the application. */
#ifndef DUST_TOOLS_SETUP_TIMEOUT_H
#define DUST_TOOLS_SETUP_TIMEOUT_H

#include "tools/dust/cli/command.h"

/* --timeout, or its default for these commands. */
uint64_t timeout_ms_of(const struct request *r);

#endif
