/* address_checks - what `dust setup` makes sure of before it lets a machine take the addresses of --address. Main thread only. */
#ifndef DUST_TOOLS_SETUP_ADDRESS_CHECKS_H
#define DUST_TOOLS_SETUP_ADDRESS_CHECKS_H

#include "tools/dust/setup/installation.h"

/* The addresses among these flags, with spaces between them. The text lasts until the command ends. */
const char *address_checks_list(const struct config *flags);

/* Refuses an address that this machine could not have, or that another host has. Those in `known`, which is such a list, are the
 * cluster's already. Returns an exit code. */
int address_checks_run(const struct installation *in, const char *known);

#endif
