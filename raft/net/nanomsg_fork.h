/* nanomsg_fork - make nanomsg usable in a forked child. */
#ifndef DUST_RAFT_NET_NANOMSG_FORK_H
#define DUST_RAFT_NET_NANOMSG_FORK_H

#include <sys/types.h>

/* Call before using nanomsg. The first call in a forked child puts nanomsg back into its initial state. Event loop
 * thread. */
void nanomsg_fork_reset(void);

/* The process that last called nanomsg_fork_reset, and so has run an event loop; 0 if none has. Any thread. */
pid_t nanomsg_fork_owner(void);

#endif
