/* accepting - takes a connection from a listener that seldom has one. */
#ifndef DUST_TOOLS_FILE_REPLICATION_ACCEPTING_H
#define DUST_TOOLS_FILE_REPLICATION_ACCEPTING_H

#include <errno.h>
#include <poll.h>
#include <stddef.h>
#include <sys/socket.h>

/* As accept4(), which creates a socket before it finds that nobody waits, and so costs several times as much as poll(). */
static inline int accept_waiting(int listener)
{
    if (poll(&(struct pollfd){.fd = listener, .events = POLLIN}, 1, 0) == 0) {
        errno = EAGAIN;
        return -1;
    }
    return accept4(listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
}

#endif
