/* Listening on a host name: the member listens on every address of the name that belongs to this machine.
 *
 *   waiting (own_name_wait) ──the name has a local address──▶ listening ──it has other local ones──▶ listening on those
 *
 * The thread that opens the database does the first wait, so that it can report a failure. A member that restarts by
 * itself, or is taken over by another process, has nobody to report to: it starts without listening, and keeps trying.
 *
 * Invariants
 *   - With a local key, the member listens on loopback addresses only (lookup.h).
 *   - The member stops listening on an address only when it listens on a newer one.
 *
 * Failure cases
 *   - The name does not resolve yet, or still has the address of a former container: the wait goes on to its timeout.
 *   - The name stands for loopback here, as a machine's own name does on Debian, while other members are elsewhere:
 *     they cannot connect, and a warning says why. */
#include "raft/net/own_name.h"

#include <nanomsg/nn.h>
#include <poll.h>
#include <string.h>

#include "raft/net/listen.h"
#include "raft/net/name.h"
#include "raft/net/peer_impl.h"
#include "vfs/util/clock.h"
#include "vfs/util/off_stack.h"

#define RETRY_MS 200u
#define REFRESH_MS 2000u
#define POLL_MS 4
#define LEAST_WAIT_MS 250u /* so that a very short timeout leaves time for one lookup */

static int not_local(const struct name *name, struct err *e)
{
    return err_set(e, DUST_NOTFOUND, "%s resolves to %s, which is not an address of this machine", name->address.text,
        name->answer.addresses[0].text);
}

/* ---- the first wait ---- */

static bool has_local_address(const struct answer *answer)
{
    for (unsigned i = 0; i < answer->n; i++) {
        if (listen_is_local(&answer->addresses[i])) {
            return true;
        }
    }
    return false;
}

/* Looks the name up again and again until it resolves, to an address of this machine if `must_be_local`. It gives up at
 * `until`, or at once if the name is refused. */
static int wait_for(struct name *name, bool must_be_local, uint64_t until, struct err *why)
{
    bool logged = false;

    *why = name->answer.why;
    for (uint64_t now = clock_ms(); now < until && why->code != DUST_REFUSED; now = clock_ms()) {
        name_refresh(name, now, RETRY_MS);
        poll(NULL, 0, POLL_MS);
        if (!name_collect(name, now)) {
            continue;
        }
        if (name->answer.n == 0) {
            *why = name->answer.why;
        } else if (!must_be_local || has_local_address(&name->answer)) {
            return DUST_OK;
        } else if (not_local(name, why) != DUST_OK && !logged) {
            report(name->report, DUST_AGAIN, "%s; trying again", why->text);
            logged = true;
        }
    }
    return why->code;
}

static uint64_t deadline_after(uint32_t timeout_ms)
{
    if (timeout_ms == 0) {
        return UINT64_MAX;
    }
    if (timeout_ms < LEAST_WAIT_MS) {
        return clock_ms() + LEAST_WAIT_MS;
    }
    return clock_ms() + timeout_ms;
}

/* A member listens on one name, and may advertise another. */
struct name_use {
    bool must_be_local;
    const char *verb, *remedy; /* the error has these words */
};

static const struct name_use for_listening = {
    .must_be_local = true,
    .verb = "listen",
    .remedy = "Check the name, or raise the timeout, or bind to 0.0.0.0 and give the name as advertise",
};

static const struct name_use for_advertising = {
    .must_be_local = false,
    .verb = "advertise",
    .remedy = "Without a cluster key, the name has to resolve to a loopback address",
};

/* Waits until an address can be put to this use, and words the error if it cannot. Does nothing unless `text` has a
 * host name. The answer is left in name->answer. */
static int resolve_name(const struct own_name_wait *wait, const char *text, const struct name_use *use, uint64_t until,
    struct name *name, struct err *e)
{
    struct address address;
    struct err why;
    int rv = address_parse(text, &address, NULL);

    if (rv != DUST_OK || !address.is_name) {
        return DUST_OK;
    }
    name_init(name, &address, !wait->keyed, wait->report);
    rv = wait_for(name, use->must_be_local, until, &why);
    name_deinit(name);
    if (rv == DUST_REFUSED) {
        return err_set(e, rv, "%s", why.text);
    }
    if (rv != DUST_OK) {
        return err_set(e, DUST_NOTFOUND, "cannot %s after waiting %u ms: %s. %s", use->verb, wait->timeout_ms, why.text,
            use->remedy);
    }
    return DUST_OK;
}

/* Waits until the member's own host names resolve, so that it can begin to listen. */
int own_name_wait(const struct own_name_wait *wait, struct answer *out, struct err *e)
{
    uint64_t until = deadline_after(wait->timeout_ms);
    OFF_STACK(struct name, name, 1);
    int rv;

    out->n = 0;
    rv = resolve_name(wait, wait->bind, &for_listening, until, name, e);
    if (rv != DUST_OK) {
        return rv;
    }
    if (address_is_name(wait->bind)) {
        *out = name->answer;
    }

    /* Only a member with a local key has to check the advertised name, which must then be on loopback. */
    if (wait->keyed || strcmp(wait->advertise, wait->bind) == 0) {
        return DUST_OK;
    }
    return resolve_name(wait, wait->advertise, &for_advertising, until, name, e);
}

int own_name_check_loopback(const struct address *address, struct err *e)
{
    OFF_STACK(struct answer, answer, 1);

    lookup_wait(address, true, LEAST_WAIT_MS, answer);
    return answer->n == 0 && answer->why.code == DUST_REFUSED ? err_set(e, DUST_REFUSED, "%s", answer->why.text)
                                                              : DUST_OK;
}

/* ---- listening ---- */

bool own_name_listens_on(const struct peers *p, const char *address)
{
    for (unsigned i = 0; i < p->n_listeners; i++) {
        if (strcmp(p->listeners[i].address.text, address) == 0) {
            return true;
        }
    }
    return false;
}

/* Listen on one more address. If *port is 0, it is set to a free one. */
static int add_listener(struct peers *p, struct address address, uint16_t *port, struct err *e)
{
    struct listener *l = &p->listeners[p->n_listeners];
    int v4_only = !address.is_v6, rv;
    char bound[ADDRESS_TEXT_MAX];

    address.port = *port;
    address_set_text(&address);
    nn_setsockopt(p->socket, NN_SOL_SOCKET, NN_IPV4ONLY, &v4_only, sizeof v4_only);
    rv = listen_bind(p->socket, address.text, bound, &l->endpoint, e);
    if (rv == DUST_OK) {
        rv = address_parse(bound, &l->address, e);
    }
    if (rv == DUST_OK) {
        *port = l->address.port;
        p->n_listeners++;
    }
    return rv;
}

/* Listens on each address of the member's host name that belongs to this machine. */
int own_name_open(struct peers *p, struct err *e)
{
    const struct answer *answer = p->opt.bind_addresses;
    struct address own;
    int rv = address_parse(p->opt.bind, &own, e);

    for (unsigned i = 0; rv == DUST_OK && answer != NULL && i < answer->n && p->n_listeners < LISTENERS_MAX; i++) {
        if (listen_is_local(&answer->addresses[i])) {
            rv = add_listener(p, answer->addresses[i], &own.port, e);
        }
    }
    if (rv != DUST_OK) {
        return rv;
    }

    /* With a given port, the member may start without a listener, and own_name_tick adds one later. Port 0 needs one
     * now, to choose the port. */
    if (own.port == 0) {
        return err_set(e, DUST_MISUSE, "cannot listen on %s: it has no address of this machine", own.text);
    }
    address_set_text(&own);
    memcpy(p->bound, own.text, sizeof p->bound);
    p->bound_to_name = true;
    return DUST_OK;
}

static void drop_former_listeners(struct peers *p, const struct name *name)
{
    for (unsigned i = p->n_listeners; i > 0; i--) {
        struct listener *l = &p->listeners[i - 1];

        if (name_position(name, l->address.text) < 0) {
            nn_shutdown(p->socket, l->endpoint);
            *l = p->listeners[--p->n_listeners];
        }
    }
}

/* Returns whether the member listens on an address that the name has now. If not, *why is the reason. */
static bool follow(struct peers *p, const struct name *name, struct err *why)
{
    uint16_t port = name->address.port;
    bool listening = false;

    not_local(name, why);
    for (unsigned i = 0; i < name->answer.n; i++) {
        const struct address *a = &name->answer.addresses[i];

        if (own_name_listens_on(p, a->text) ||
            (p->n_listeners < LISTENERS_MAX && listen_is_local(a) && add_listener(p, *a, &port, why) == DUST_OK)) {
            listening = true;
        }
    }

    /* Former addresses are given up only now, so that the member never listens on none. */
    if (listening) {
        drop_former_listeners(p, name);
    }
    return listening;
}

void own_name_tick(struct peers *p)
{
    unsigned age_ms = p->n_listeners == 0 ? RETRY_MS : REFRESH_MS;
    const struct name *name = p->bound_to_name ? route_name(p, p->bound, age_ms) : NULL;
    struct err why;
    bool listening;

    if (name == NULL || name->answer.n == 0) {
        return;
    }
    listening = follow(p, name, &why);
    if (!listening && !p->warned_not_listening && p->opt.report != NULL) {
        report(p->opt.report, DUST_AGAIN, "%s; trying again", why.text);
    }
    p->warned_not_listening = !listening;
}

/* Warns once if this member listens only on loopback while a peer is elsewhere, and so cannot connect to it. */
void own_name_check_reach(struct peers *p, const char *target)
{
    struct address other;

    if (p->n_listeners == 0 || p->warned_loopback || p->opt.report == NULL ||
        address_parse(target, &other, NULL) != DUST_OK || address_is_loopback(&other)) {
        return;
    }
    for (unsigned i = 0; i < p->n_listeners; i++) {
        if (!address_is_loopback(&p->listeners[i].address)) {
            return;
        }
    }
    p->warned_loopback = true;
    report(p->opt.report, DUST_OK,
        "warning: %s resolves to the loopback address %s on this machine, so the member at %s cannot connect to it: "
        "bind to 0.0.0.0 and give the name as advertise, or correct /etc/hosts",
        p->bound, p->listeners[0].address.text, target);
}
