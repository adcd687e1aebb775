/* waking - wakes added databases when they are needed, and puts them to sleep. See waking.c. Event loop thread only. */
#ifndef DUST_RAFT_DATABASES_WAKING_H
#define DUST_RAFT_DATABASES_WAKING_H

#include <stdbool.h>

struct catalog_row;
struct node;

/* Allocates the state. NULL: out of memory. */
struct waking *waking_new(void);

/* Closes all added databases, without a checkpoint. The event loop has ended. */
void waking_deinit(struct node *n);

/* Opens the databases that are waited for. Call before the event loop sleeps. */
void waking_poll(struct node *n);

/* Closes those that are idle or dropped, and looks for work among the sleeping ones. */
void waking_tick(struct node *n);

/* May a connection use it now? */
bool waking_is_usable(const struct catalog_row *row);

/* If so, lets connections have it, and returns true. */
bool waking_admit(struct catalog_row *row);

/* Has it reopened, because its file is not where it is open. */
void waking_reopen(struct node *n, struct catalog_row *row);

#endif
