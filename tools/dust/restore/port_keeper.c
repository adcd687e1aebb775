#include "tools/dust/restore/port_keeper.h"

#include <errno.h>
#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "raft/net/lookup.h"
#include "raft/util/address_input.h"
#include "vfs/util/fd.h"

#define LOOKUP_MS 3000u
#define PAUSE_MS 50 /* when there is no descriptor for a connection */

static int listener = -1;
static pthread_t thread;
static const char *_Atomic greeting = "";

/* Accepts and closes connections, until the socket is shut down. */
static void *answer(void *unused)
{
    (void)unused;
    for (;;) {
        int connection = accept4(listener, NULL, NULL, SOCK_CLOEXEC);

        if (connection >= 0) {
            const char *text = greeting;

            (void)send(connection, text, strlen(text), MSG_NOSIGNAL | MSG_DONTWAIT);
            close(connection);
        } else if (errno == EINVAL) {
            return NULL;
        } else {
            poll(NULL, 0, PAUSE_MS);
        }
    }
}

/* Returns a socket that listens at this IP address, or -1. */
static int listen_at(const struct address *a)
{
    struct sockaddr_in v4 = {.sin_family = AF_INET, .sin_port = htons(a->port)};
    struct sockaddr_in6 v6 = {.sin6_family = AF_INET6, .sin6_port = htons(a->port)};
    int fd = fd_high(socket(a->is_v6 ? AF_INET6 : AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)), on = 1;

    memcpy(&v4.sin_addr, a->ip, sizeof v4.sin_addr);
    memcpy(&v6.sin6_addr, a->ip, sizeof v6.sin6_addr);
    if (fd >= 0 && (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
                       bind(fd, a->is_v6 ? (struct sockaddr *)&v6 : (struct sockaddr *)&v4,
                           a->is_v6 ? sizeof v6 : sizeof v4) != 0 ||
                       listen(fd, SOMAXCONN) != 0)) {
        close(fd);
        return -1;
    }
    return fd;
}

/* Listens at the member's address, with a thread that accepts and closes connections until port_keeper_stop. */
void port_keeper_start(const char *bind)
{
    struct answer found = {.n = 0};
    struct address address;

    if (listener >= 0 || bind == NULL || address_read(bind, &address, NULL) != DUST_OK || address.port == 0) {
        return;
    }
    lookup_wait(&address, false, LOOKUP_MS, &found);
    for (unsigned i = 0; i < found.n && listener < 0; i++) {
        listener = listen_at(&found.addresses[i]);
    }
    if (listener >= 0 && pthread_create(&thread, NULL, answer, NULL) != 0) {
        close(listener);
        listener = -1;
    }
}

void port_keeper_set_greeting(const char *text)
{
    greeting = text;
}

void port_keeper_stop(void)
{
    if (listener >= 0) {
        shutdown(listener, SHUT_RDWR);
        pthread_join(thread, NULL);
        close(listener);
        listener = -1;
    }
}
