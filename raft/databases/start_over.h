/* start_over - a cluster of one gives up an added database whose file was deleted or replaced, so that the file that is
 * there can be imported under its name. See start_over.c. SQL threads. */
#ifndef DUST_RAFT_DATABASES_START_OVER_H
#define DUST_RAFT_DATABASES_START_OVER_H

#include "raft/databases/import.h"

/* Call it when waking the database has failed with DUST_REPLACED. DUST_OK: it is dropped. DUST_AGAIN: that reason does
 * not hold any more, or another thread was first. */
int start_over_run(struct node *n, const struct import_hook *hook, const char *path, uint32_t timeout_ms,
    const struct listing *l, struct err *e);

#endif
