/* script - prints a changeset as one transaction in SQL. */
#ifndef DUST_TOOLS_CHANGES_DIFF_SCRIPT_H
#define DUST_TOOLS_CHANGES_DIFF_SCRIPT_H

#include "tools/dust/changes/diff/changeset.h"

/* To stdout. After a failure the script has no COMMIT. */
int script_print(struct changeset *c, struct err *e);

#endif
