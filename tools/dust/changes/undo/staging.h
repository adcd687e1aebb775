/* staging - puts the changed rows of a table into two temporary tables, from which the statements take them.
 *
 * dust_now_N has the rows as the transaction left them, and dust_old_N as they were before. Their columns are
 *
 *   n       the number of the change, so an update has the same one in both
 *   id      the hidden rowid. In dust_old_N it is NULL for a row that is to keep the one that it has now
 *   state   0 at first; see undo_rows.c
 *   c0 ...  the values of the columns that are not generated, under their numbers */
#ifndef DUST_TOOLS_CHANGES_UNDO_STAGING_H
#define DUST_TOOLS_CHANGES_UNDO_STAGING_H

#include "tools/dust/changes/undo/row_layout.h"

void stage_rows(
    struct attempt *a, const struct changed_table *t, const struct row_layout *now, const struct row_layout *old);

/* The N in the names. */
static inline unsigned staging_number(const struct attempt *a, const struct changed_table *t)
{
    return (unsigned)(t - a->set->tables) + 1;
}

#endif
