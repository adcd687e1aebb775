/* virtual - what the definition of a virtual table says. It needs no module to be loaded. */
#ifndef DUST_TOOLS_CHANGES_DIFF_VIRTUAL_H
#define DUST_TOOLS_CHANGES_DIFF_VIRTUAL_H

#include "tools/changes/diff/objects.h"

/* Sets the kind, the module and the content from o->sql. */
int virtual_describe(struct db_object *o, struct err *e);

/* Is the name a word of the statement? */
bool sql_mentions(const char *sql, const char *name);

#endif
