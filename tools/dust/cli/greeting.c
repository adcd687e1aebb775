#include "tools/dust/cli/greeting.h"

#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

static const struct timeval patience = {.tv_sec = 2};

int greeting_open_socket(const struct address *a, int type, bool listens)
{
    const struct addrinfo hints = {.ai_socktype = type};
    const char *colon = strrchr(a->text, ':');
    int brackets = a->is_v6 ? 1 : 0, fd, on = 1;
    struct addrinfo *found = NULL;
    char host[ADDRESS_TEXT_MAX];

    snprintf(host, sizeof host, "%.*s", (int)(colon - a->text) - 2 * brackets, a->text + brackets);
    if (getaddrinfo(host, colon + 1, &hints, &found) != 0) {
        errno = EHOSTUNREACH;
        return -1;
    }
    fd = socket(found->ai_family, type | SOCK_CLOEXEC, 0);
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof patience); /* for connect */
    if (fd >= 0 && (listens ? bind(fd, found->ai_addr, found->ai_addrlen) != 0 || listen(fd, SOMAXCONN) != 0
                            : connect(fd, found->ai_addr, found->ai_addrlen) != 0)) {
        int error = errno;

        close(fd);
        fd = -1;
        errno = error;
    }
    freeaddrinfo(found);
    return fd;
}

enum listener greeting_listener_at(const char *address)
{
    char heard[sizeof LOST_STATE_GREETING + 1] = "";
    struct address parsed;
    ssize_t n_heard;
    int fd;

    if (address_parse(address, &parsed, NULL) != DUST_OK) {
        return LISTENER_NONE;
    }
    fd = greeting_open_socket(&parsed, SOCK_STREAM, false);
    if (fd < 0) {
        return LISTENER_NONE;
    }
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience);
    n_heard = recv(fd, heard, sizeof heard - 1, 0);
    close(fd);

    /* A member begins with nanomsg's header. A proxy with nothing behind it says nothing. */
    if (n_heard <= 0) {
        return LISTENER_NONE;
    }
    if (strcmp(heard, RESUMING_GREETING) == 0) {
        return LISTENER_RESUMING;
    }
    return strcmp(heard, LOST_STATE_GREETING) == 0 ? LISTENER_WAITING : LISTENER_MEMBER;
}
