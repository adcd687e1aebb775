/* database_cache - wakes added databases when they are needed, and puts them to sleep. See database_cache.c. Event loop thread only. */
#ifndef DUST_RAFT_DATABASES_DATABASE_CACHE_H
#define DUST_RAFT_DATABASES_DATABASE_CACHE_H

#include <stdbool.h>

struct catalog_row;
struct node;

/* Allocates the state. NULL: out of memory. */
struct database_cache *database_cache_new(void);

/* Closes all added databases, without a checkpoint. The event loop has ended. */
void database_cache_deinit(struct node *n);

/* Opens the databases that are waited for. Call before the event loop sleeps. */
void database_cache_poll(struct node *n);

/* Closes those that are idle or dropped, and looks for work among the sleeping ones. */
void database_cache_tick(struct node *n);

/* May a connection use it now? */
bool database_cache_is_usable(const struct catalog_row *row);

/* If so, lets connections have it, and returns true. */
bool database_cache_admit(struct catalog_row *row);

/* Has it reopened, because its file is not where it is open. */
void database_cache_reopen(struct node *n, struct catalog_row *row);

#endif
