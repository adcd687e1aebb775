/* relocate - what `bind`, `advertise` and `join` mean for a member that exists already. */
#ifndef DUST_EXT_MEMBER_RELOCATE_H
#define DUST_EXT_MEMBER_RELOCATE_H

#include "ext/member/options.h"
#include "raft/core/options.h"

/* Puts the addresses that the options ask for into *self, and sets *moved if they are new.
 *
 * Port 0 keeps the port. A new `bind` without `advertise` is advertised too, unless it is a wildcard. */
int relocate_self(const struct start_options *o, struct member *self, bool *moved, struct err *e);

/* Reads `join`, which may be NULL, as the addresses at which to look for members that have moved. */
int relocate_seeds(const char *join, struct node_options *opt, struct err *e);

#endif
