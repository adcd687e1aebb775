/* One thread serves all client processes, and a large transaction keeps it for seconds. A `dust run` that is a client renews its
 * named lock through that thread, and would lose it. So the thread looks for calls of dust's functions in between. It only hands
 * them to the crew, as always.
 *
 * Invariant: it takes a message only if that is a whole call, and the next one on its connection. All else waits.
 *
 * Failure case: the call is refused as nonsense. The connection is shut, and the thread ends it when it has time. */
#include <sys/socket.h>

#include "vfs/ipc/service_impl.h"
#include "vfs/util/clock.h"

#define PERIOD_MS 10U
#define CALL_BYTES_MAX 1024U

/* Serves the next message of a client connection if it is a whole call. It only peeks at first, so that anything else
 * stays in the socket. */
static void take_call(struct guest *g)
{
    uint8_t bytes[CALL_BYTES_MAX];
    ssize_t have = recv(g->fd, bytes, sizeof bytes, MSG_DONTWAIT | MSG_PEEK);
    struct link_msg m;
    long n = have > 0 ? link_parse(bytes, (size_t)have, &m) : 0;

    if (n <= 0 || m.type != LINK_CALL) {
        return;
    }
    if (recv(g->fd, bytes, (size_t)n, MSG_DONTWAIT) != n || !guest_take(g, &m)) {
        shutdown(g->fd, SHUT_RDWR);
    }
}

void service_answer_calls(struct service *s)
{
    if (s == NULL || clock_ms() - s->calls_answered_ms < PERIOD_MS) {
        return;
    }
    s->calls_answered_ms = clock_ms();
    for (struct guest *g = s->first; g != NULL; g = g->next) {
        if (g->greeted && g->have == 0 && !g->intake.under_way) {
            take_call(g);
        }
    }
}
