/* socket_owner - which local user has made a TCP connection to a listening socket on loopback.
 *
 * The kernel tells through sock_diag(7). Where a sandbox denies that, /proc/self/net has the same, more slowly.
 *
 * Failure cases. In each, the owner is unknown.
 * - The client has closed its socket. The kernel then shows it without an inode, and often as root's.
 * - The client has reset the connection, so its port may be another user's by now.
 * - The user has no number in this process's user namespace.
 *
 * One thread at a time may ask. */
#ifndef DUST_TOOLS_HTTP_SOCKET_OWNER_H
#define DUST_TOOLS_HTTP_SOCKET_OWNER_H

#include <sys/socket.h>
#include <sys/types.h>

#define OWNER_UNKNOWN ((uid_t)-1)

struct socket_owners;

/* Returns NULL if memory has run out. */
struct socket_owners *socket_owners_new(int listening);
void socket_owners_free(struct socket_owners *all);

/* The owner of the other end of an accepted connection, which has this address. It takes three system calls. */
uid_t socket_owner(struct socket_owners *all, int accepted, const struct sockaddr *address);

#endif
