/* address_input - addresses as people type them. Pure functions; any thread.
 *
 * Spaces, a carriage return and quotes around an address are ignored, and so are the prefix tcp://, a slash at the end
 * and letter case. Addresses from the network or from dust's own files go to the strict address_parse instead. */
#ifndef DUST_RAFT_UTIL_ADDRESS_INPUT_H
#define DUST_RAFT_UTIL_ADDRESS_INPUT_H

#include "raft/util/address.h"

/* Reads one address. Returns DUST_OK, or DUST_MISUSE with *out untouched. */
int address_read(const char *text, struct address *out, struct err *e);

/* Reads up to `max` addresses, separated by commas, semicolons or white space, and sets *n to their number, which may
 * be 0. The list may end with a separator, and may be in square brackets. Returns DUST_OK or DUST_MISUSE. */
int address_read_list(const char *text, struct address *out, unsigned max, unsigned *n, struct err *e);

#endif
