/* virtual - what the definition of a virtual table says. It needs no module to be loaded. */
#ifndef DUST_TOOLS_CHANGES_DIFF_VIRTUAL_H
#define DUST_TOOLS_CHANGES_DIFF_VIRTUAL_H

#include "tools/dust/changes/diff/objects.h"

/* Sets the kind, the module and the content from o->sql. */
int virtual_describe(struct db_object *o, struct err *e);

/* Is the name a word of the statement? */
bool sql_mentions(const char *sql, const char *name);

/* Is there a trigger that has both words? The second may be NULL. */
bool triggers_mention(const struct db_objects *all, const char *word, const char *other);

/* Is `o`, which may be NULL, that table or a view of it? Views count as deep as `depth`. */
#define VIEW_DEPTH_MAX 4
bool object_reads(
    const struct db_objects *all, const struct db_object *o, const struct db_object *table, unsigned depth);

#endif
