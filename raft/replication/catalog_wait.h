/* catalog_wait - a database whose pages were fetched can be ahead of this member's catalog. A confirmed read of it also has to
 * wait for that, or it would succeed under a name that the database has lost. SQL threads. */
#ifndef DUST_RAFT_REPLICATION_CATALOG_WAIT_H
#define DUST_RAFT_REPLICATION_CATALOG_WAIT_H

#include <stdint.h>

struct node;

/* Waits until the catalog knows the log up to this index. `until_ms` is by clock_ms(). DUST_BUSY. */
int catalog_wait_for(struct node *n, uint64_t index, uint64_t until_ms);

#endif
