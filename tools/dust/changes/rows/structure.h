/* structure - decides from a database's pages alone whether it is sound, so it needs no SQLite that understands the schema.
 *
 * Each page has to be used exactly once: by a b-tree, a chain of overflow pages, the free list or the pointer map. Cells and free
 * blocks have to fill their page without overlap, rowids to ascend, and each record to fit its header. Only the application can tell
 * whether an index fits its table.
 *
 * The bytes are untrusted. It takes a bit of memory for each page, and a page for each level of two trees. Any thread. */
#ifndef DUST_TOOLS_CHANGES_ROWS_STRUCTURE_H
#define DUST_TOOLS_CHANGES_ROWS_STRUCTURE_H

#include "tools/dust/changes/rows/version.h"

/* DUST_CORRUPT names the first damaged page. */
int structure_check(const struct db_version *version, struct err *e);

#endif
