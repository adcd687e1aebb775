/* undo_rows - reverses the changes to the rows of one table. */
#ifndef DUST_TOOLS_CHANGES_UNDO_UNDO_ROWS_H
#define DUST_TOOLS_CHANGES_UNDO_UNDO_ROWS_H

#include "tools/dust/changes/undo/row_layout.h"

#define ROWS_WOULD_BE_LOST "%s: rows have been inserted since, which dropping the table would lose"

/* Begins as zeros. The fields are for undo_rows.c. */
struct table_undo {
    struct attempt *attempt;
    const struct changed_table *table;
    struct db_table *changed; /* the live definition, if it is not the one that the transaction left */
    bool is_staged;

    struct row_layout now, old;      /* of the rows as the transaction left them, and as they were before */
    struct row_layout live;          /* of the table from which the first are taken out */
    const struct row_layout *target; /* and of the one into which the second are put */

    /* Names in SQL. */
    const char *name, *now_rows, *old_rows, *kept;
};

/* Before tables are dropped and created. For a table that is to be dropped, it only checks the rows. */
void undo_rows_take_out(struct table_undo *w, struct attempt *a, const struct changed_table *t);

/* Afterwards, in any case. It frees what the first has allocated. */
void undo_rows_put_back(struct table_undo *w);

#endif
