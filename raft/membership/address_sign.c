#include "raft/membership/address_sign.h"

#include <fcntl.h>
#include <unistd.h>

#include "vfs/util/fd.h"

#define NAMESPACE_FILE "/proc/thread-self/ns/net"

/* Returns 0 if the address is not on loopback. */
static off_t byte_of(const char *address)
{
    struct address a;

    if (address_parse(address, &a, NULL) != DUST_OK || !address_is_loopback(&a)) {
        return 0;
    }
    return (off_t)a.ip[1] << 32 | (off_t)a.ip[2] << 24 | (off_t)a.ip[3] << 16 | a.port;
}

void address_sign_update(struct address_sign *sign, const struct node *n)
{
    struct address_sign next = {.fd = 0};
    off_t bytes[MAX_MEMBERS];
    unsigned count = 0;

    for (unsigned i = 0; i < n->raft.configuration.n && count < MAX_MEMBERS; i++) {
        const struct raft_server *server = &n->raft.configuration.servers[i];

        bytes[count] = server->id != n->self.id ? byte_of(node_address(n, server)) : 0;
        if (bytes[count] != 0) {
            next.hash = next.hash * 65599 + (uint64_t)bytes[count++];
        }
    }
    if (next.hash == sign->hash) {
        return;
    }

    /* The new locks come first, so that an address that stays is never without one. */
    next.fd = count != 0 ? fd_high(open(NAMESPACE_FILE, O_RDONLY | O_CLOEXEC)) : 0;
    for (unsigned i = 0; i < count && next.fd > 0; i++) {
        (void)fcntl(next.fd, F_OFD_SETLK, &(struct flock){.l_type = F_RDLCK, .l_start = bytes[i], .l_len = 1});
    }
    address_sign_release(sign);
    *sign = next;
}

void address_sign_release(struct address_sign *sign)
{
    if (sign->fd > 0) {
        (void)fcntl(sign->fd, F_OFD_SETLK, &(struct flock){.l_type = F_UNLCK}); /* a forked child may have it too */
        close(sign->fd);
    }
    *sign = (struct address_sign){.fd = 0};
}

bool address_sign_may_be_counted(const char *address)
{
    struct flock lock = {.l_type = F_WRLCK, .l_start = byte_of(address), .l_len = 1};
    int fd = lock.l_start != 0 ? fd_high(open(NAMESPACE_FILE, O_RDONLY | O_CLOEXEC)) : -1;

    if (fd >= 0) {
        (void)fcntl(fd, F_OFD_GETLK, &lock);
        close(fd);
    }
    return lock.l_type != F_UNLCK;
}
