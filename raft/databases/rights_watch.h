/* rights_watch - looks for changes of the databases' rights, and exchanges their records with the other members. See
 * rights_watch.c. Event loop thread only, unless a comment says otherwise. */
#ifndef DUST_RAFT_DATABASES_RIGHTS_WATCH_H
#define DUST_RAFT_DATABASES_RIGHTS_WATCH_H

#include "raft/databases/placement.h"
#include "raft/net/wire.h"

struct node;

/* Allocates the state. NULL: out of memory. */
struct rights_watch *rights_watch_new(void);

void rights_watch_tick(struct node *n);

/* Sends the records that have changed, so that they arrive before what is sent next. */
void rights_watch_send_news(struct node *n);

/* RPC_RIGHTS has arrived. */
void rights_watch_received(struct node *n, const struct wire_head *from, const struct note *note);

/* rights_table_settle for a file that has been placed. It blocks; any thread. */
void rights_watch_settle(struct node *n, const struct placement *p, bool is_added_here);

#endif
