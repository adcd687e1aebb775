/* A TCP relay on loopback that delays all data, to give a cluster on one machine the round trip of a real network.
 *
 *     bench-relay LISTEN_PORT TARGET_PORT DELAY_US
 *
 * A member listens on TARGET_PORT and advertises LISTEN_PORT. Both directions are delayed, so a round trip takes twice
 * DELAY_US. The relay prints "ready" once it listens, and exits at the end of its standard input.
 *
 * One thread serves all connections and sleeps until data arrives or is due. The delay counts from the kernel's receive
 * timestamp, so the time that the relay waits for a core before it reads is not added to it.
 *
 * Each direction of a connection is a queue. It is not read while it holds QUEUE_MAX_BYTES, so a slow receiver slows
 * the sender. When either side closes or fails, the data from it is delivered, and then both sides are closed. */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "vfs/util/fd.h"
#include "vfs/util/timespec.h"

#define QUEUES_MAX 128
#define QUEUE_MAX_BYTES (16 << 20)

struct packet {
    struct packet *next;
    int64_t due_ns;
    size_t size, sent;
    char data[];
};

/* Queues come in pairs: queue i reads from its socket, and writes to the socket of queue i ^ 1. */
struct queue {
    int socket;
    struct packet *head, *tail;
    size_t bytes;
    bool ended;   /* the socket has no more data */
    bool blocked; /* the other socket has no room for the head */
};

static struct queue queues[QUEUES_MAX];
static unsigned queue_count;
static int64_t delay_ns;

static struct sockaddr_in loopback(long port)
{
    return (struct sockaddr_in){
        .sin_family = AF_INET, .sin_port = htons((uint16_t)port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
}

static void enable(int fd, int level, int option)
{
    int on = 1;

    setsockopt(fd, level, option, &on, sizeof on);
}

static void add_queue(int fd)
{
    enable(fd, IPPROTO_TCP, TCP_NODELAY);
    enable(fd, SOL_SOCKET, SO_TIMESTAMPNS);
    queues[queue_count++] = (struct queue){.socket = fd};
}

static void accept_connection(int listener, const struct sockaddr_in *target)
{
    int near = accept(listener, NULL, NULL);
    int far;

    if (near < 0) {
        return;
    }
    far = socket(AF_INET, SOCK_STREAM, 0);
    if (far >= 0 && queue_count < QUEUES_MAX && connect(far, (const struct sockaddr *)target, sizeof *target) == 0) {
        add_queue(near);
        add_queue(far);
        return;
    }
    close(near);
    fd_close(far);
}

/* How long ago the kernel received the message, between 0 and the delay. */
static int64_t age_ns(const struct msghdr *message)
{
    const struct cmsghdr *header = CMSG_FIRSTHDR(message);
    struct timespec received;
    int64_t age;

    if (header == NULL || header->cmsg_level != SOL_SOCKET || header->cmsg_type != SCM_TIMESTAMPNS) {
        return 0;
    }
    memcpy(&received, CMSG_DATA(header), sizeof received);
    age = clock_ns(CLOCK_REALTIME) - nanoseconds_of(received);
    return age < 0 ? 0 : age > delay_ns ? delay_ns : age;
}

static void receive(struct queue *queue)
{
    static char buffer[256 << 10];
    union {
        struct cmsghdr alignment;
        char bytes[CMSG_SPACE(sizeof(struct timespec))];
    } control;
    struct iovec vector = {buffer, sizeof buffer};
    struct msghdr message = {
        .msg_iov = &vector, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control};
    ssize_t size = recvmsg(queue->socket, &message, MSG_DONTWAIT);
    struct packet *packet = size > 0 ? malloc(sizeof *packet + (size_t)size) : NULL;

    if (packet == NULL) {
        queue->ended = size >= 0 || (errno != EAGAIN && errno != EINTR);
        return;
    }
    packet->next = NULL;
    packet->due_ns = delay_ns - age_ns(&message);
    packet->due_ns += clock_ns(CLOCK_MONOTONIC);
    packet->size = (size_t)size;
    packet->sent = 0;
    memcpy(packet->data, buffer, packet->size);
    *(queue->head == NULL ? &queue->head : &queue->tail->next) = packet;
    queue->tail = packet;
    queue->bytes += packet->size;
}

static void drop_head(struct queue *queue)
{
    struct packet *packet = queue->head;

    queue->head = packet->next;
    queue->bytes -= packet->size;
    free(packet);
}

/* Sends what is due. Returns false if the connection is over. */
static bool deliver(struct queue *queue, int destination)
{
    queue->blocked = false;
    /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): it assumes that two queues can hold the same packet */
    while (queue->head != NULL && queue->head->due_ns <= clock_ns(CLOCK_MONOTONIC)) {
        struct packet *packet = queue->head;
        ssize_t sent =
            send(destination, packet->data + packet->sent, packet->size - packet->sent, MSG_DONTWAIT | MSG_NOSIGNAL);

        if (sent < 0) {
            queue->blocked = true;
            return errno == EAGAIN || errno == EINTR;
        }
        packet->sent += (size_t)sent;
        if (packet->sent == packet->size) {
            drop_head(queue);
        }
    }
    return queue->head != NULL || !queue->ended;
}

static void close_pair(unsigned first)
{
    queue_count -= 2;
    for (unsigned i = 0; i < 2; i++) {
        struct queue *queue = &queues[first + i];

        while (queue->head != NULL) {
            drop_head(queue);
        }
        close(queue->socket);
        *queue = queues[queue_count + i];
    }
}

/* Fills one pollfd for each queue. Returns when the next packet is due, or INT64_MAX. */
static int64_t watch_queues(struct pollfd *watched)
{
    int64_t due_ns = INT64_MAX;

    for (unsigned i = 0; i < queue_count; i++) {
        const struct queue *queue = &queues[i];
        bool readable = !queue->ended && queue->bytes < QUEUE_MAX_BYTES;
        short events = (short)((readable ? POLLIN : 0) | (queues[i ^ 1].blocked ? POLLOUT : 0));

        watched[i] = (struct pollfd){.fd = events != 0 ? queue->socket : -1, .events = events};
        if (queue->head != NULL && !queue->blocked && queue->head->due_ns < due_ns) {
            due_ns = queue->head->due_ns;
        }
    }
    return due_ns;
}

static int serve(int listener, const struct sockaddr_in *target)
{
    struct pollfd watched[2 + QUEUES_MAX] = {
        {.fd = STDIN_FILENO, .events = POLLIN}, {.fd = listener, .events = POLLIN}};

    while (watched[0].revents == 0) {
        int64_t due_ns = watch_queues(watched + 2);
        int64_t wait_ns = due_ns - clock_ns(CLOCK_MONOTONIC);
        struct timespec wait = {0, 0};

        if (wait_ns > 0) {
            wait = (struct timespec){wait_ns / NS_PER_S, wait_ns % NS_PER_S};
        }
        if (ppoll(watched, 2 + queue_count, due_ns == INT64_MAX ? NULL : &wait, NULL) < 0 && errno != EINTR) {
            perror("bench-relay: ppoll");
            return 1;
        }
        for (unsigned i = 0; i < queue_count; i++) {
            if ((watched[2 + i].events & POLLIN) != 0 && (watched[2 + i].revents & ~POLLOUT) != 0) {
                receive(&queues[i]);
            }
        }
        for (unsigned i = 0; i < queue_count;) {
            if (deliver(&queues[i], queues[i + 1].socket) && deliver(&queues[i + 1], queues[i].socket)) {
                i += 2;
            } else {
                close_pair(i);
            }
        }
        if (watched[1].revents != 0) {
            accept_connection(listener, target);
        }
    }
    return 0;
}

int main(int argc, char **argv)
{
    struct sockaddr_in own, target;
    int listener;

    if (argc != 4) {
        fprintf(stderr, "usage: bench-relay LISTEN_PORT TARGET_PORT DELAY_US\n");
        return 2;
    }
    own = loopback(strtol(argv[1], NULL, 10));
    target = loopback(strtol(argv[2], NULL, 10));
    delay_ns = strtoll(argv[3], NULL, 10) * 1000;
    prctl(PR_SET_TIMERSLACK, 1UL); /* by default, the kernel may end a sleep 50 us late */
    listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    if (listener < 0) {
        perror("bench-relay: socket");
        return 1;
    }
    enable(listener, SOL_SOCKET, SO_REUSEADDR);
    if (bind(listener, (const struct sockaddr *)&own, sizeof own) != 0 || listen(listener, SOMAXCONN) != 0) {
        perror("bench-relay: cannot listen");
        return 1;
    }
    puts("ready");
    fflush(stdout);
    return serve(listener, &target);
}
