/* descriptors - gives a program descriptors that the filter traps, and finds them again.
 *
 * The kernel would silently replace a descriptor that the program makes at that very moment. It takes the lowest free
 * number. So the view's come from the top of a block that the program has not reached, as long as there is one. Any thread. */
#ifndef DUST_TOOLS_VIEW_DESCRIPTORS_H
#define DUST_TOOLS_VIEW_DESCRIPTORS_H

#include "tools/dust/run/view/caller.h"
#include "tools/dust/run/view/filter.h"

/* Gives the caller a copy of `own`. Returns an answer. */
int64_t descriptors_give(const struct filter *f, const struct caller *c, int own, enum range range);

/* Takes a number in the caller, for a file that caller_give puts there later. Returns an answer. */
int64_t descriptors_reserve(const struct filter *f, const struct caller *c, enum range range);

/* Only the program can close a descriptor. This puts an empty file in its place, and the number then counts as free. */
bool descriptors_vacate(const struct caller *c, int fd);

/* How many descriptors of the file `own` the caller's process has in this range, up to `most`; that many if it cannot be
 * inspected. */
unsigned descriptors_count(const struct filter *f, const struct caller *c, int own, enum range range, unsigned most);

#endif
