/* rename_check - may this rename take effect on the catalog as it is? Event loop thread only. */
#ifndef DUST_RAFT_DATABASES_RENAME_CHECK_H
#define DUST_RAFT_DATABASES_RENAME_CHECK_H

#include "raft/storage/envelope.h"

struct node;

/* DUST_NOTFOUND: there is no such source. DUST_EXISTS: a new name is taken. DUST_BUSY: a database has no content yet.
 * Or the code of database_name_check. The first database is not in the catalog, so the caller looks at that. */
int rename_check(const struct node *n, const struct envelope *v, struct err *e);

/* Can no two files have these names: are they equal, or is one a directory of the other? Pure. */
bool names_collide(const char *a, const char *b);

#endif
