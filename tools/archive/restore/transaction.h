/* transaction - finds the committed transaction that belongs to a located point. */
#ifndef DUST_TOOLS_ARCHIVE_TRANSACTION_H
#define DUST_TOOLS_ARCHIVE_TRANSACTION_H

#include "tools/archive/restore/locate.h"

/* As `find` in module.h. DUST_REFUSED: there is none. */
int transaction_find(struct archive *a, const struct catalog *c, const struct restore_request *r,
    const struct located *point, bool is_exact, struct found_transaction *out, struct err *e);

#endif
