/* Peers whose address has a host name. nanomsg is only ever given a numeric address: the peer's target.
 *
 *   no target ──the name resolves──▶ connecting ──▶ connected
 *   connecting ──refused, or ATTEMPT_MS pass──▶ connecting to the name's next address
 *   connected ──the watchdog finds the peer silent──▶ connecting to the name's next address
 *   any ──the name resolves to other addresses──▶ connecting to the first of them
 *   connecting ──the name has no address any more──▶ no target
 *
 * A name that is in use is looked up every RETRY_MS while there is no connection, and every REFRESH_MS while there is
 * one. The second is needed because a connection to a peer's former address can look healthy: it may be black-holed,
 * or lead to another member, while the peer's own messages arrive from its new address.
 *
 * Invariants
 *   - With a local key, a target is a loopback address (lookup.h).
 *   - A new target is greeted before anything else is sent to it.
 *
 * Failure cases
 *   - The name does not resolve: messages wait and expire, as for a peer that is down.
 *   - The name disappears while its peer is connected: the connection is kept until it fails. */
#include <nanomsg/nn.h>
#include <stdlib.h>
#include <string.h>

#include "raft/net/listen.h"
#include "raft/net/name.h"
#include "raft/net/peer_impl.h"

#define RETRY_MS 200u
#define REFRESH_MS 900u
#define ATTEMPT_MS 1000u
#define IN_USE_MS 2000u  /* after the last message to or from a peer */
#define FORGET_MS 60000u /* after a name was last needed */
#define POLL_MS 4u       /* for an answer to a lookup, during its first POLL_FOR_MS; later the housekeeping finds it */
#define POLL_FOR_MS 200u

struct known_name {
    struct known_name *next;
    uint64_t needed_ms;
    struct name name;
};

static struct known_name *find(const struct peers *p, const char *address)
{
    struct known_name *k = p->names;

    while (k != NULL && strcmp(k->name.address.text, address) != 0) {
        k = k->next;
    }
    return k;
}

static void on_poll(uv_timer_t *timer)
{
    route_tick(timer->data);
}

/* Returns what is known of a host name, and starts a lookup if the last is older than `age_ms`. It does not wait for
 * the answer. */
struct name *route_name(struct peers *p, const char *address, unsigned age_ms)
{
    struct known_name *k = find(p, address);
    uint64_t now = uv_now(p->loop);
    struct address parsed;

    if (k == NULL) {
        k = address_parse(address, &parsed, NULL) == DUST_OK ? malloc(sizeof *k) : NULL;
        if (k == NULL) {
            return NULL;
        }
        name_init(&k->name, &parsed, p->opt.keys->is_local, p->opt.report);
        k->next = p->names;
        p->names = k;
    }
    k->needed_ms = now;
    if (age_ms != ROUTE_NO_LOOKUP && !p->closing && name_refresh(&k->name, now, age_ms)) {
        uv_timer_start(&p->lookups, on_poll, POLL_MS, 0);
    }
    return &k->name;
}

/* Lists the numeric addresses that an address stands for at present. A name has none until a lookup has been
 * answered. */
unsigned peers_expand(struct peers *p, const char *address, struct address *out, unsigned max)
{
    const struct name *name;
    struct address parsed;
    unsigned n = 0;

    if (max == 0 || address_parse(address, &parsed, NULL) != DUST_OK) {
        return 0;
    }
    if (!parsed.is_name) {
        *out = parsed;
        return 1;
    }
    name = route_name(p, parsed.text, RETRY_MS);
    for (; name != NULL && n < name->answer.n && n < max; n++) {
        out[n] = name->answer.addresses[n];
    }
    return n;
}

bool peers_unresolved(const struct peers *p, const char *address, struct err *why)
{
    const struct known_name *k = find(p, address);

    if (k == NULL || k->name.answer.n != 0) {
        return false;
    }
    err_set(why, k->name.answer.why.code, "%s", k->name.answer.why.text);
    return true;
}

/* ---- targets ---- */

/* Connect to `target` instead; NULL: to nothing. */
static void retarget(struct peer *peer, const struct address *target, uint64_t now)
{
    bool had_target = peer->target[0] != '\0';
    char url[LISTEN_URL_MAX];

    if (peer->endpoint >= 0) {
        nn_shutdown(peer->socket, peer->endpoint);
        peer->endpoint = -1;
    }
    bypass_close(peer);
    peer->target[0] = '\0';

    /* The new target may be another process, so the session and the timers start again. */
    peer->open = peer->asking = peer->hello_due = false;
    peer->attempt_ms = now;
    peer->connect_errors = nn_get_statistic(peer->socket, NN_STAT_CONNECT_ERRORS);
    peer->sending_since_ms = peer->sending_since_ms != 0 ? now : 0;
    if (target != NULL) {
        int v4_only = !target->is_v6;

        memcpy(peer->target, target->text, sizeof peer->target);
        nn_setsockopt(peer->socket, NN_SOL_SOCKET, NN_IPV4ONLY, &v4_only, sizeof v4_only);
        listen_url(peer->target, url);
        peer->endpoint = nn_connect(peer->socket, url);
        own_name_check_reach(peer->owner, peer->target);
        peer_ask_session(peer);
    }
    if (had_target) {
        peer_drop_queued(peer, DUST_AGAIN, UINT64_MAX);
    }
}

/* Connects to the name's address after the present target, or to its first if the target is no longer among them. */
static void try_next(struct peer *peer, const struct name *name, uint64_t now)
{
    unsigned next = (unsigned)(name_position(name, peer->target) + 1);

    retarget(peer, name->answer.n != 0 ? &name->answer.addresses[next % name->answer.n] : NULL, now);
}

void route_reconnect(struct peer *peer)
{
    const struct name *name = route_name(peer->owner, peer->address, ROUTE_NO_LOOKUP);

    if (name != NULL) {
        try_next(peer, name, uv_now(peer->owner->loop));
    }
}

static bool attempt_failed(const struct peer *peer, uint64_t now)
{
    return now - peer->attempt_ms >= ATTEMPT_MS ||
           (now - peer->attempt_ms >= RETRY_MS &&
               nn_get_statistic(peer->socket, NN_STAT_CONNECT_ERRORS) != peer->connect_errors);
}

/* Keeps a peer's host name up to date, and changes to another of its addresses if the target is gone or cannot be
 * reached. */
void route_peer(struct peer *peer)
{
    uint64_t now = uv_now(peer->owner->loop);
    bool connected = nn_get_statistic(peer->socket, NN_STAT_CURRENT_CONNECTIONS) != 0, change;
    unsigned age_ms = connected ? REFRESH_MS : RETRY_MS;
    const struct name *name =
        route_name(peer->owner, peer->address, now - peer->used_ms < IN_USE_MS ? age_ms : ROUTE_NO_LOOKUP);

    if (name == NULL) {
        return;
    }
    if (connected) {
        peer->attempt_ms = now;
    }
    if (name->answer.n == 0) {
        /* The name has no address. A connection that works is kept all the same. */
        change = !connected && peer->target[0] != '\0';
    } else {
        change = name_position(name, peer->target) < 0 || (name->answer.n > 1 && attempt_failed(peer, now));
    }
    if (change) {
        try_next(peer, name, now);
    }
}

/* ---- all names ---- */

static void forget(struct known_name **at)
{
    struct known_name *k = *at;

    *at = k->next;
    name_deinit(&k->name);
    free(k);
}

/* Collects the answers of lookups and forgets unused names. Then it has the listeners and the peers follow their
 * names. */
void route_tick(struct peers *p)
{
    uint64_t now = uv_now(p->loop);

    for (struct known_name **at = &p->names; *at != NULL;) {
        struct name *name = &(*at)->name;

        if (now - (*at)->needed_ms >= FORGET_MS) {
            forget(at);
            continue;
        }
        name_collect(name, now);
        if (name->n_lookups != 0 && now - name->asked_ms < POLL_FOR_MS) {
            uv_timer_start(&p->lookups, on_poll, POLL_MS, 0);
        }
        at = &(*at)->next;
    }
    own_name_tick(p);
    for (struct peer *peer = p->first; peer != NULL && !p->closing; peer = peer->next) {
        if (peer->named) {
            route_peer(peer);
        }
    }
}

void route_free(struct peers *p)
{
    while (p->names != NULL) {
        forget(&p->names);
    }
}
