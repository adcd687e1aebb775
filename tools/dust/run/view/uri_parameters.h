/* uri_parameters - warns of dust's options in a URI that a program gives to its own SQLite, which ignores them.
 *
 * SQLite 3.31.1 and later keep a database's path, its URI parameters and its journal's path in one block, and pass the
 * start of that block to open():
 *
 *   PATH \0 NAME \0 VALUE \0 ... \0 PATH-journal \0
 *
 * The bytes behind a path count as parameters only if the journal's path follows them. With any other layout, or memory
 * that cannot be read, nothing is said. The open is never refused. Any thread. */
#ifndef DUST_TOOLS_VIEW_URI_PARAMETERS_H
#define DUST_TOOLS_VIEW_URI_PARAMETERS_H

#include "tools/dust/run/view/caller.h"
#include "tools/dust/run/view/view_table.h"

/* `path` is the address that the caller has passed to open(). Each option is named once. */
void uri_parameters_warn(struct view_table *list, const struct caller *c, uint64_t path);

/* Has SQLite's open of the path at this address `immutable=1`? */
bool uri_parameters_say_immutable(const struct caller *c, uint64_t path);

#endif
