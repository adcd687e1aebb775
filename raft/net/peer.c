/* Peers over nanomsg.
 *
 * What nanomsg does not do, and is done here: bound its memory (finite NN_RCVMAXSIZE, our own bounded queues), notice a
 * dead connection and give up old messages (watchdog.c).
 *
 *   peer:  ready ──nn_send: EAGAIN──▶ blocked (NN_SNDFD polled, messages queue) ──writable──▶ ready
 *          ready ──patient message──▶ patient (messages queue) ──another message, or time──▶ ready, or blocked
 *
 * A peer has to be greeted before its first message (greet.c), which waits in the same queues.
 *
 * NN_RCVFD and NN_SNDFD are level-triggered descriptors that poll as readable; they belong to nanomsg and must be
 * closed by nn_close only after the poll handles on them are. nn_term is never called: others in the process may use
 * nanomsg. In a forked child nothing of this may be touched. */
#include "raft/net/nanomsg_fork.h"
#include "raft/net/peer_impl.h"

#include <nanomsg/nn.h>
#include <nanomsg/pipeline.h>
#include <nanomsg/tcp.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "raft/net/bundle.h"
#include "raft/net/listen.h"
#include "raft/net/socket.h"

#define TOGETHER_BYTES ((size_t)64 << 10) /* larger ones cost more to copy than they save */
#define DRAIN_MESSAGES 256
#define DRAIN_BYTES ((size_t)8 << 20)
#define HOUSEKEEPING_MS 250
#define WAITED_MS 50u /* longer than nanomsg takes to hand a message to the kernel that has room for it */

static bool is_v6(const char *address)
{
    return address[0] == '[';
}

static void set_int(int socket, int level, int option, int value)
{
    nn_setsockopt(socket, level, option, &value, sizeof value);
}

/* ---- sending ---- */

static void queue_init(struct queue *q)
{
    q->first = NULL;
    q->tail = &q->first;
}

static struct message *pop(struct peer *peer, struct queue *q)
{
    struct message *m = q->first;

    q->first = m->next;
    if (q->first == NULL) {
        q->tail = &q->first;
    }
    peer->bytes -= m->len;
    peer->count--;
    return m;
}

static void finish(struct message *m, int status)
{
    if (status != DUST_OK) {
        nn_freemsg(m->msg);
    }
    if (m->cb != NULL) {
        m->cb(m->arg, status);
    }
    free(m);
}

void peer_drop_queued(struct peer *peer, int status, uint64_t older_than_ms)
{
    while (peer->queue.first != NULL && peer->queue.first->queued_ms <= older_than_ms) {
        peer->owner->stats.dropped++;
        finish(pop(peer, &peer->queue), status);
    }
}

/* True if nanomsg took it. */
bool peer_try_send(struct peer *peer, void *msg, size_t len)
{
    struct peers *p = peer->owner;

    if (nn_send(peer->socket, &msg, NN_MSG, NN_DONTWAIT) < 0) {
        return false;
    }
    p->stats.messages_out++;
    p->stats.bytes_out += len;
    bypass_count_sent(peer, len);
    if (peer->sending_since_ms == 0) {
        peer->sending_since_ms = uv_now(p->loop);
    }
    return true;
}

static void on_writable(uv_poll_t *poll, int status, int events);

void peer_wait_writable(struct peer *peer)
{
    if (!peer->polling) {
        peer->polling = uv_poll_start(&peer->poll, UV_READABLE, on_writable) == 0;
    }
}

static bool seal_and_send(struct peer *peer, void *msg, size_t len, bool *sealed)
{
    if (!*sealed) {
        channel_seal(peer->owner->channel, &peer->session, LANE_ORDERED, msg, len - CHANNEL_HEAD - CHANNEL_TAIL);
    }
    *sealed = true;
    return peer_try_send(peer, msg, len);
}

/* What the message is without what sealing adds. */
static uint8_t *body_of(const struct message *m)
{
    return (uint8_t *)m->msg + CHANNEL_HEAD;
}

static size_t body_len(const struct message *m)
{
    return m->len - CHANNEL_HEAD - CHANNEL_TAIL;
}

/* The first messages of the queue become one, if nobody is to be told of each, and they are small. */
static void put_together(struct peer *peer, struct queue *q)
{
    struct message *first = q->first, *m = first;
    size_t size = BUNDLE_HEAD;
    unsigned n = 0;
    void *msg, *to;

    for (; m != NULL && m->cb == NULL && !m->sealed; m = m->next, n++) {
        size_t more = BUNDLE_PIECE_HEAD + body_len(m);

        if (size + more > TOGETHER_BYTES || bundle_is(body_of(m), body_len(m))) {
            break;
        }
        size += more;
    }
    msg = n > 1 ? peers_alloc(peer->owner, size, &to) : NULL;
    if (msg == NULL) {
        return;
    }
    to = bundle_begin(to);
    for (m = first; n > 1; n--) {
        to = bundle_put(to, body_of(m), body_len(m));
        m = m->next;
        finish(pop(peer, q), DUST_AGAIN); /* it is in there */
    }
    bundle_put(to, body_of(m), body_len(m));
    nn_freemsg(m->msg);
    peer->bytes -= m->len;
    m->msg = msg;
    m->len = size + CHANNEL_HEAD + CHANNEL_TAIL;
    peer->bytes += m->len;
}

void peer_flush(struct peer *peer)
{
    peer->patient = false;
    if (!peer_send_greetings(peer)) {
        peer_wait_writable(peer);
        return;
    }
    while (peer->open && peer->queue.first != NULL) {
        struct message *m;

        put_together(peer, &peer->queue);
        m = peer->queue.first;
        if (!seal_and_send(peer, m->msg, m->len, &m->sealed)) {
            peer_wait_writable(peer);
            return;
        }
        if (uv_now(peer->owner->loop) - m->queued_ms >= WAITED_MS) {
            peer->moved_ms = uv_now(peer->owner->loop);
        }
        finish(pop(peer, &peer->queue), DUST_OK);
    }
    if (peer->polling) {
        uv_poll_stop(&peer->poll);
        peer->polling = false;
    }
}

static void on_writable(uv_poll_t *poll, int status, int events)
{
    (void)status;
    (void)events;
    peer_flush(poll->data);
}

static int open_push(struct peer *peer)
{
    char url[LISTEN_URL_MAX];
    int fd;
    size_t len = sizeof fd;

    peer->socket = nn_socket(AF_SP, NN_PUSH);
    if (peer->socket < 0) {
        return DUST_NOMEM;
    }
    set_int(peer->socket, NN_TCP, NN_TCP_NODELAY, 1);
    set_int(peer->socket, NN_SOL_SOCKET, NN_RECONNECT_IVL, 20);
    set_int(peer->socket, NN_SOL_SOCKET, NN_RECONNECT_IVL_MAX, 100);
    set_int(peer->socket, NN_SOL_SOCKET, NN_SNDBUF, 1 << 20);
    if (is_v6(peer->address)) {
        set_int(peer->socket, NN_SOL_SOCKET, NN_IPV4ONLY, 0);
    }
    peer->endpoint = -1;
    if (!peer->named) {
        strcpy(peer->target, peer->address);
        listen_url(peer->target, url);
        peer->endpoint = nn_connect(peer->socket, url);
        own_name_check_reach(peer->owner, peer->target);
    }
    if ((peer->endpoint < 0 && !peer->named) ||
        nn_getsockopt(peer->socket, NN_SOL_SOCKET, NN_SNDFD, &fd, &len) < 0 ||
        uv_poll_init(peer->owner->loop, &peer->poll, fd) != 0) {
        nn_close(peer->socket);
        return DUST_IO;
    }
    peer->poll.data = peer;
    peer->owner->handles++;
    return DUST_OK;
}

struct peer *peer_find(const struct peers *p, const char *address)
{
    struct peer *peer = p->first;

    while (peer != NULL && strcmp(peer->address, address) != 0) {
        peer = peer->next;
    }
    return peer;
}

static void one_closed(struct peers *p);

static void on_forgotten(uv_handle_t *h)
{
    struct peer *peer = h->data;
    struct peers *p = peer->owner;

    bypass_close(peer);
    nn_close(peer->socket);
    free(peer);
    one_closed(p);
}

/* Members come and go, and a process has not so many sockets of nanomsg's, nor descriptors. */
static void make_room(struct peers *p)
{
    struct peer **oldest = &p->first, *peer;
    unsigned n = 0;

    for (struct peer **at = &p->first; *at != NULL; at = &(*at)->next) {
        oldest = (*at)->used_ms < (*oldest)->used_ms ? at : oldest;
        n++;
    }
    if (n >= PEERS_MAX) {
        peer = *oldest;
        *oldest = peer->next;
        peer_drop_queued(peer, DUST_AGAIN, UINT64_MAX);
        uv_close((uv_handle_t *)&peer->poll, on_forgotten);
    }
}

struct peer *peer_find_or_open(struct peers *p, const char *address)
{
    struct peer *peer = peer_find(p, address);

    if (peer != NULL) {
        peer->used_ms = uv_now(p->loop);
    }
    if (peer != NULL || strlen(address) >= ADDRESS_TEXT_MAX) {
        return peer;
    }
    make_room(p);
    peer = calloc(1, sizeof *peer);
    if (peer == NULL) {
        return NULL;
    }
    peer->owner = p;
    peer->used_ms = uv_now(p->loop);
    strcpy(peer->address, address);
    peer->named = address_is_name(address);
    queue_init(&peer->queue);
    if (open_push(peer) != DUST_OK) {
        free(peer);
        return NULL;
    }
    peer->next = p->first;
    p->first = peer;
    if (peer->named) {
        route_peer(peer);
    }
    return peer;
}

static void on_patience(uv_timer_t *timer)
{
    struct peers *p = timer->data;

    for (struct peer *peer = p->first; peer != NULL; peer = peer->next) {
        if (peer->patient) {
            peer_flush(peer);
        }
    }
}

/* What is to wait so long has just been queued, or what does not has joined what does. */
static void wait_or_flush(struct peer *peer, unsigned ms)
{
    struct peers *p = peer->owner;
    uint64_t until = uv_now(p->loop) + ms;

    if (ms == 0 || peer->bytes > PEER_PATIENT_BYTES) {
        peer_flush(peer);
    } else if (!uv_is_active((uv_handle_t *)&p->patience) || until < p->patient_until) {
        p->patient_until = until;
        uv_timer_start(&p->patience, on_patience, ms, 0);
    }
}

void *peers_alloc(struct peers *p, size_t len, void **body)
{
    char *msg = nn_allocmsg(len + CHANNEL_HEAD + CHANNEL_TAIL, 0);

    (void)p;
    *body = msg != NULL ? msg + CHANNEL_HEAD : NULL;
    return msg;
}

void peers_send(
    struct peers *p, const char *address, void *msg, size_t len, enum peer_class cls, peer_sent_fn cb, void *arg)
{
    struct peer *peer = p->closing ? NULL : peer_find_or_open(p, address);
    unsigned patience = cls == PEER_PATIENT ? PEER_PATIENT_MS : cls == PEER_SOON ? PEER_SOON_MS : 0;
    bool sealed = false, patient = patience != 0;
    struct message *m;

    len += CHANNEL_HEAD + CHANNEL_TAIL;
    if (!patient && peer != NULL && peer->count == 0 && peer->open && seal_and_send(peer, msg, len, &sealed)) {
        if (cb != NULL) {
            cb(arg, DUST_OK);
        }
        return;
    }
    m = peer != NULL && peer->count < PEER_QUEUE_COUNT && peer->bytes + len <= PEER_QUEUE_BYTES ? malloc(sizeof *m)
                                                                                                : NULL;
    if (m == NULL) {
        p->stats.dropped++;
        nn_freemsg(msg);
        if (cb != NULL) {
            cb(arg, p->closing ? DUST_CLOSED : DUST_AGAIN);
        }
        return;
    }
    if (patient && (peer->count == 0 || peer->patient) && peer->open) {
        peer->patient = true;
        if (cb != NULL) {
            cb(arg, DUST_OK);
            cb = NULL;
        }
    }
    *m = (struct message){.msg = msg, .len = len, .sealed = sealed, .queued_ms = uv_now(p->loop), .cb = cb, .arg = arg};
    *peer->queue.tail = m;
    peer->queue.tail = &m->next;
    peer->bytes += len;
    peer->count++;
    if (peer->sending_since_ms == 0) {
        peer->sending_since_ms = m->queued_ms;
    }
    if (peer->patient) {
        wait_or_flush(peer, patience);
    } else if (peer->open) {
        peer_wait_writable(peer);
    } else {
        peer_ask_session(peer);
    }
}

void peers_greet(struct peers *p, const char *address)
{
    struct peer *peer = p->closing ? NULL : peer_find_or_open(p, address);

    if (peer != NULL) {
        peer_ask_session(peer);
    }
}

void peers_heard(struct peers *p, const char *address)
{
    struct peer *peer = peer_find_or_open(p, address);

    if (peer != NULL) {
        peer->heard_ms = uv_now(p->loop);
        peer->sending_since_ms = 0;
    }
}

int64_t peers_last_heard_ms(struct peers *p, const char *address)
{
    struct peer *peer = peer_find(p, address);

    return peer != NULL && peer->heard_ms != 0 ? (int64_t)(uv_now(p->loop) - peer->heard_ms) : -1;
}

bool peers_connected(const struct peers *p, const char *address)
{
    const struct peer *peer = peer_find(p, address);

    return peer == NULL || nn_get_statistic(peer->socket, NN_STAT_CURRENT_CONNECTIONS) != 0;
}

bool peers_has_socket(const struct peers *p, int fd)
{
    const struct peer *peer = NULL;
    struct address a, bound;

    if (socket_address(fd, false, &a) && address_parse(p->bound, &bound, NULL) == DUST_OK &&
        (address_is_any(&bound) ? a.port == bound.port
                                : strcmp(a.text, p->bound) == 0 || own_name_listens_on(p, a.text))) {
        return true;
    }
    if (socket_address(fd, true, &a)) {
        for (peer = p->first; peer != NULL && strcmp(peer->target, a.text) != 0; peer = peer->next) {
        }
    }
    return peer != NULL;
}

void peers_stats(const struct peers *p, struct peers_stats *out)
{
    *out = p->stats;
}

/* ---- receiving ---- */

static void on_readable(uv_poll_t *poll, int status, int events)
{
    struct peers *p = poll->data;
    size_t bytes = 0;

    (void)status;
    (void)events;
    for (int i = 0; i < DRAIN_MESSAGES && bytes < DRAIN_BYTES && !p->closing; i++) {
        void *msg;
        int n = nn_recv(p->socket, &msg, NN_MSG, NN_DONTWAIT);

        if (n < 0) {
            return;
        }
        bytes += (size_t)n;
        p->stats.messages_in++;
        p->stats.bytes_in += (uint64_t)n;
        peer_received(p, msg, (size_t)n);
        nn_freemsg(msg);
    }
}

/* ---- watching ---- */

/* Also if it failed before: else nobody would be heard. */
static void listen_again(struct peers *p)
{
    if (!uv_is_active((uv_handle_t *)&p->poll)) {
        uv_poll_start(&p->poll, UV_READABLE, on_readable);
    }
}

static void on_housekeeping(uv_timer_t *timer)
{
    struct peers *p = timer->data;
    uint64_t now = uv_now(p->loop);
    bool was_stalled = p->watched_ms != 0 && now - p->watched_ms >= PEER_WATCHDOG_MS / 2;

    p->watched_ms = now;
    listen_again(p);
    route_tick(p);
    for (struct peer *peer = p->first; peer != NULL; peer = peer->next) {
        if (was_stalled && peer->sending_since_ms != 0) { /* that silence was this event loop's own */
            peer->sending_since_ms = now;
        }
        peer_watch(peer, now);
        if (peer->asking || (!peer->open && peer->count != 0)) {
            peer_ask_session(peer);
        }
    }
}

/* ---- opening ---- */

int peers_open(struct peers **out, uv_loop_t *loop, const struct peers_options *opt, struct err *e)
{
    struct peers *p = calloc(1, sizeof *p);
    size_t len;
    int fd, endpoint, rv;

    if (p == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    p->loop = loop;
    p->opt = *opt;
    nanomsg_fork_reset();
    p->socket = nn_socket(AF_SP, NN_PULL);
    if (p->socket < 0) {
        rv = err_set(e, DUST_NOMEM, "cannot open a nanomsg socket: %s", nn_strerror(nn_errno()));
        goto fail_socket;
    }
    set_int(p->socket, NN_SOL_SOCKET, NN_RCVMAXSIZE, PEER_MESSAGE_MAX);
    set_int(p->socket, NN_SOL_SOCKET, NN_RCVBUF, 1 << 20);
    if (is_v6(opt->bind)) {
        set_int(p->socket, NN_SOL_SOCKET, NN_IPV4ONLY, 0);
    }
    *out = p;
    rv = address_is_name(opt->bind) ? own_name_open(p, e) : listen_bind(p->socket, opt->bind, p->bound, &endpoint, e);
    if (rv == DUST_OK) {
        rv = channel_new(&p->channel, opt->keys, e);
    }
    if (rv != DUST_OK) {
        goto fail_bind;
    }
    len = sizeof fd;
    if (nn_getsockopt(p->socket, NN_SOL_SOCKET, NN_RCVFD, &fd, &len) < 0 || uv_poll_init(loop, &p->poll, fd) != 0) {
        rv = err_set(e, DUST_IO, "cannot poll a nanomsg socket");
        goto fail_bind;
    }
    uv_timer_init(loop, &p->timer);
    uv_timer_init(loop, &p->patience);
    uv_timer_init(loop, &p->lookups);
    p->poll.data = p->timer.data = p->patience.data = p->lookups.data = p;
    p->handles = 4;
    listen_again(p);
    own_name_tick(p);
    uv_timer_start(&p->timer, on_housekeeping, HOUSEKEEPING_MS, HOUSEKEEPING_MS);
    return DUST_OK;

fail_bind:
    channel_free(p->channel);
    nn_close(p->socket);
    *out = NULL;
fail_socket:
    free(p);
    return rv;
}

const char *peers_bound_address(const struct peers *p)
{
    return p->bound;
}

/* ---- closing ---- */

static void all_closed(struct peers *p)
{
    while (p->first != NULL) {
        struct peer *peer = p->first;

        p->first = peer->next;
        bypass_close(peer);
        nn_close(peer->socket);
        free(peer);
    }
    nn_close(p->socket);
    channel_free(p->channel);
    route_free(p);
    p->closed(p->closed_arg);
    free(p);
}

static void one_closed(struct peers *p)
{
    if (--p->handles == 0) {
        all_closed(p);
    }
}

static void on_peer_closed(uv_handle_t *h)
{
    one_closed(((struct peer *)h->data)->owner);
}

static void on_closed(uv_handle_t *h)
{
    one_closed(h->data);
}

void peers_close(struct peers *p, void (*cb)(void *arg), void *arg)
{
    p->closing = true;
    p->closed = cb;
    p->closed_arg = arg;
    for (struct peer *peer = p->first; peer != NULL; peer = peer->next) {
        peer_drop_queued(peer, DUST_CLOSED, UINT64_MAX);
        uv_close((uv_handle_t *)&peer->poll, on_peer_closed);
    }
    uv_close((uv_handle_t *)&p->poll, on_closed);
    uv_close((uv_handle_t *)&p->timer, on_closed);
    uv_close((uv_handle_t *)&p->patience, on_closed);
    uv_close((uv_handle_t *)&p->lookups, on_closed);
}
