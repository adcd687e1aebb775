/* readdress - a membership change that gives servers new addresses, for which libraft has no function. */
#ifndef DUST_RAFT_LIBRAFT_READDRESS_H
#define DUST_RAFT_LIBRAFT_READDRESS_H

#include "raft/libraft/api.h"

/* As leader: propose the current configuration with addresses[i] as the address of its i-th server. They must differ
 * from each other. Ids and roles stay, and so does the majority. Returns and calls back as raft_remove does. */
int readdress(struct raft *r, struct raft_change *req, const char *const addresses[], raft_change_cb cb);

#endif
