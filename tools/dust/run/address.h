/* address - `dust address`, and what `dust setup` asks about a value of --address. One thread. */
#ifndef DUST_TOOLS_RUN_ADDRESS_H
#define DUST_TOOLS_RUN_ADDRESS_H

#include "tools/dust/cli/command.h"

/* Checks the value's form, that it is in an Ethernet network of this machine, and that it is not the machine's own. Returns an exit
 * code, after complaining. It needs no privilege. */
int address_check(const char *value);

/* Checks that this process may add and announce addresses. Returns an exit code, after complaining. */
int address_check_privilege(void);

/* Does another host answer for this checked value now? It takes up to a second, and is false without CAP_NET_RAW. */
bool address_is_answered_elsewhere(const char *value);

/* Has `dust address` given this machine the checked value now? It needs no privilege. */
bool address_is_here(const char *value);

/* Returns an exit code. */
int run_address(struct request *r);

#endif
