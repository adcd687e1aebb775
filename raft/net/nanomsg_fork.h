/* nanomsg_fork - make nanomsg usable in a forked child. */
#ifndef DUST_RAFT_NET_NANOMSG_FORK_H
#define DUST_RAFT_NET_NANOMSG_FORK_H

/* Call before using nanomsg. The first call in a forked child puts nanomsg back into its initial state. Event loop
 * thread. */
void nanomsg_fork_reset(void);

#endif
