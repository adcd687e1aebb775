/* addresses - chooses this machine's address for `dust setup`. A host's own name is never used, because Debian maps it to
 * 127.0.1.1. The functions return exit codes, and texts that last until the command ends. */
#ifndef DUST_TOOLS_SETUP_ADDRESSES_H
#define DUST_TOOLS_SETUP_ADDRESSES_H

#include <stdbool.h>

/* For the first machine: its only address besides loopback, with the usual port. */
int addresses_choose_first(const char **out);

/* For another: the address from which it reaches the first of these members, with that member's port. */
int addresses_choose_towards(const char *members, const char **out);

/* Fails unless this process could listen there. */
int addresses_check_free(const char *address);

/* A machine that takes over a dead member's address may know no other. But the others keep calling that address, so this listens
 * there for a moment. Returns the list with the callers added. */
const char *addresses_add_callers(const char *members, const char *own);

#endif
