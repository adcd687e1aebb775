/* transaction - finds the committed transaction that belongs to a located point, or those between two points. */
#ifndef DUST_TOOLS_ARCHIVE_TRANSACTION_H
#define DUST_TOOLS_ARCHIVE_TRANSACTION_H

#include "tools/dust/archive/restore/locate.h"

/* As `find` in module.h. DUST_REFUSED: there is none. */
int transaction_find(struct archive *a, const struct catalog *c, const struct restore_request *r,
    const struct located *point, bool is_exact, struct found_transaction *out, struct err *e);

/* As `survey` in module.h. *out has the two points, and is otherwise zero. */
int transaction_survey(
    struct archive *a, const struct catalog *c, const struct restore_request *r, struct span *out, struct err *e);

#endif
