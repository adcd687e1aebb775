/* address_sign - tells whether a running member has a loopback address in its configuration.
 *
 * Only processes in the same network namespace reach such an address. So each member holds a read lock on the file that
 * stands for the namespace, on one byte for each other member on loopback. The locks end with the process.
 *
 * Failure cases
 *   - A member has no /proc, is older than 0.8.0, or calls through a tunnel: it is not seen.
 *   - A forked child keeps the locks of a killed member: the address seems to be counted. */
#ifndef DUST_RAFT_MEMBERSHIP_ADDRESS_SIGN_H
#define DUST_RAFT_MEMBERSHIP_ADDRESS_SIGN_H

#include "raft/core/state.h"

/* It begins as zeros. */
struct address_sign {
    int fd;        /* 0: none */
    uint64_t hash; /* of the bytes that are locked */
};

/* Bring the locks in line with the configuration, and release them. Event loop thread only. */
void address_sign_update(struct address_sign *sign, const struct node *n);
void address_sign_release(struct address_sign *sign);

/* Returns false only for a loopback address that no member here has a lock for. Any thread. */
bool address_sign_may_be_counted(const char *address);

#endif
