/* greeting - finds out what listens at a member's address, without joining its cluster. Any thread. */
#ifndef DUST_TOOLS_DUST_GREETING_H
#define DUST_TOOLS_DUST_GREETING_H

#include <stdbool.h>

#include "raft/util/address.h"

/* A `dust run` whose state is lost says this at its member's address, so that nobody takes it for dead. */
#define LOST_STATE_GREETING "waiting for dust resume\n"
#define RESUMING_GREETING "resuming\n" /* while it is about to use its directory */

enum listener { LISTENER_NONE, LISTENER_WAITING, LISTENER_RESUMING, LISTENER_MEMBER };

/* It waits a few seconds at most. */
enum listener greeting_listener_at(const char *address);

/* Returns a socket of this type that is connected to the address, or listens there; or -1 with errno. */
int greeting_open_socket(const struct address *a, int type, bool listens);

#endif
