/* dust address DIR --address IP: gives this machine the addresses while its `dust run --data` lends them (address_loan.h).
 *
 *   waiting ──a loan──▶ holding: it renews the addresses, and announces them when they or their link are new
 *   holding ──a recall, the loan's deadline, the lender's end, or a signal to stop──▶ it removes them ──▶ waiting
 *
 * Invariants
 *   - The kernel removes an address by itself before the lock's lease ends, however late it looks.
 *   - It acts only on the newest message. That decides whether to hold the addresses, and never which.
 *   - It opens no database, and writes no file.
 *
 * Failure cases
 *   - This process is killed or stopped: the addresses expire. Its successor renews them without a gap, if it comes in time.
 *   - The lender is stopped or cut off: the loan is not extended.
 *   - The link or its route is missing: it waits.
 *   - The operator makes an address the machine's own: it is left alone.
 *   - The machine is suspended, or this process is stopped between reading the clock and the kernel's call: the address is there
 *     for a moment after it resumes. */
#include "tools/dust/run/address.h"

#include <errno.h>
#include <net/if.h>
#include <poll.h>
#include <signal.h>
#include <string.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/run/floating_ip.h"
#include "tools/dust/run/lending.h"
#include "tools/dust/run/neighbours.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define HOLDING_LOOK_MS 50
#define RECONNECT_MS 100
#define WAITING_LOOK_MS 1000
#define RENEW_BELOW_MS 1700U /* of lifetime. Each renewal wakes the programs that watch the interfaces */
#define LOAN_MAX_MS 10000U   /* for one message, whatever it says */
#define QUIET_MS 5000U       /* a lender that is missing for less is not logged */
#define ANNOUNCEMENTS 6U     /* the pause between them doubles */
#define FIRST_PAUSE_MS 100U
#define NO_ROUTE "this machine is not attached to its network now. Check the link, and the address against `ip route`"

struct kept_address {
    struct floating_ip ip;
    unsigned interface;
    uint64_t expires_ms; /* at the earliest; 0: this process does not hold it */
    uint64_t announce_ms;
    unsigned announcements;
    bool has_warned;
};

struct keeper {
    const char *directory;
    struct kept_address addresses[SELECTION_MAX];
    unsigned n;
    int socket; /* -1: it is not connected */
    struct address_terms terms;
    uint64_t alone_since_ms; /* it is 0 once the log has said that no lender is there */
};

static volatile sig_atomic_t is_stopping;

/* ---- values ---- */

static int read_value(const char *value, bool needs_route, struct floating_ip *ip)
{
    int rv = floating_ip_parse(value, ip);
    unsigned interface;

    rv = rv == EXIT_OK ? floating_ip_check(ip, needs_route) : rv;
    interface = rv == EXIT_OK ? floating_ip_interface(ip) : 0;
    if (interface != 0 && !neighbours_use_ethernet(interface)) {
        return complain(EXIT_USAGE,
            "--address %s is in the network of a tunnel or another interface without Ethernet, where it cannot be "
            "announced. Use an address of the machines' LAN, or a load balancer with --probe",
            value);
    }
    return rv;
}

int address_check(const char *value)
{
    struct floating_ip ip;

    return read_value(value, true, &ip);
}

int address_check_privilege(void)
{
    if (floating_ip_may_change() && neighbours_may_send()) {
        return EXIT_OK;
    }
    return complain(EXIT_FAILED, "dust may not add and announce addresses here. Run it as root, with CAP_NET_ADMIN, "
                                 "CAP_NET_RAW and the address families AF_NETLINK and AF_PACKET");
}

bool address_is_answered_elsewhere(const char *value)
{
    struct floating_ip ip;

    return floating_ip_parse(value, &ip) == EXIT_OK && neighbours_have(&ip, floating_ip_interface(&ip));
}

bool address_is_here(const char *value)
{
    struct floating_ip ip;

    return floating_ip_parse(value, &ip) == EXIT_OK && floating_ip_presence(&ip, NULL) == FLOATING_HELD;
}

/* ---- one address ---- */

static void warn_once(struct kept_address *a, const char *why)
{
    if (!a->has_warned) {
        log_warning("waiting to take the address %s: %s", a->ip.text, why);
    }
    a->has_warned = true;
}

/* The longest lifetime that is sure to end within the lease. The kernel takes whole seconds. */
static unsigned lifetime_s(struct address_terms terms, uint64_t now)
{
    uint64_t latest_ms = now + FLOATING_EXPIRY_SLACK_MS;
    uint64_t seconds =
        now < terms.stop_ms && latest_ms < terms.lease_end_ms ? (terms.lease_end_ms - latest_ms) / 1000 : 0;

    return seconds < FLOATING_LIFETIME_MAX_S ? (unsigned)seconds : FLOATING_LIFETIME_MAX_S;
}

static bool is_renewal_due(const struct kept_address *a, struct address_terms terms)
{
    uint64_t now = clock_boot_ms(), lifetime_ms = (uint64_t)lifetime_s(terms, now) * 1000;

    return lifetime_ms != 0 && a->expires_ms < now + RENEW_BELOW_MS && a->expires_ms < now + lifetime_ms;
}

static void announce_anew(struct kept_address *a)
{
    a->announcements = 0;
    a->announce_ms = 0;
}

static void renew(struct kept_address *a, struct address_terms terms)
{
    enum floating_presence presence = floating_ip_presence(&a->ip, &a->interface);
    char name[IF_NAMESIZE] = "";
    unsigned seconds;
    uint64_t now;

    if (presence == FLOATING_OWN) {
        warn_once(a, "it is this machine's own address. Remove it from the network's settings, or use another");
    }
    if (presence == FLOATING_OWN || presence == FLOATING_UNKNOWN) {
        return;
    }
    if (presence == FLOATING_ABSENT) {
        a->expires_ms = 0;
        a->interface = floating_ip_interface(&a->ip);
    }
    if (a->interface == 0) {
        warn_once(a, NO_ROUTE);
        return;
    }

    /* The steps above may have taken long, so the clock is read last. */
    now = clock_boot_ms();
    seconds = lifetime_s(terms, now);
    if (seconds == 0) {
        return;
    }
    if (!floating_ip_hold(&a->ip, a->interface, seconds)) {
        warn_once(a, strerror(errno));
        return;
    }
    if (a->expires_ms == 0) {
        if_indextoname(a->interface, name);
        log_notice("took the address %s on %s", a->ip.text, name);
        announce_anew(a);
    }
    a->expires_ms = now + (uint64_t)seconds * 1000;
    a->has_warned = false;
}

static void announce_if_due(struct kept_address *a)
{
    uint64_t now = clock_boot_ms();

    if (now >= a->expires_ms || !neighbours_are_reachable(a->interface)) {
        announce_anew(a);
    } else if (a->announcements < ANNOUNCEMENTS && now >= a->announce_ms && neighbours_announce(&a->ip, a->interface)) {
        a->announce_ms = now + ((uint64_t)FIRST_PAUSE_MS << a->announcements);
        a->announcements++;
    }
}

/* ---- the loan ---- */

/* Removes the addresses, also those that a former process has left. Returns whether all are known to be gone. */
static bool drop_all(struct keeper *k, const char *why)
{
    bool are_gone = true;

    for (struct kept_address *a = k->addresses; a < k->addresses + k->n; a++) {
        are_gone = floating_ip_drop(&a->ip) && are_gone;
    }
    for (struct kept_address *a = k->addresses; a < k->addresses + k->n; a++) {
        if (a->expires_ms != 0) {
            log_notice("gave up the address %s, because %s", a->ip.text, why);
        }
        a->expires_ms = 0;
    }
    k->terms = (struct address_terms){0, 0};
    return are_gone;
}

static void end_loan(struct keeper *k, const char *why)
{
    if (drop_all(k, why) && k->socket >= 0) {
        lending_return_address(k->socket);
    }
    fd_release(&k->socket);
    k->alone_since_ms = clock_ms();
}

/* The member may not exist yet, or be replaced, so it is looked for each time. */
static void connect_to_lender(struct keeper *k)
{
    char first[REAL_PATH_SIZE];

    k->socket = lending_connect_keeper(first_database_named(k->directory, first));
    if (k->socket >= 0) {
        return;
    }
    if (k->alone_since_ms != 0 && clock_ms() - k->alone_since_ms >= QUIET_MS) {
        log_notice("waiting for `dust run --data %s` to run on this machine", k->directory);
        k->alone_since_ms = 0;
    }
    poll(NULL, 0, RECONNECT_MS);
}

static void hear_from_lender(struct keeper *k)
{
    bool has_loan = k->terms.stop_ms != 0;
    enum loan_event event = lending_receive_terms(k->socket, has_loan ? HOLDING_LOOK_MS : WAITING_LOOK_MS, &k->terms);
    uint64_t now = clock_boot_ms();

    if (event == LOAN_LENDER_GONE) {
        end_loan(k, "`dust run` has ended");
    } else if (event == LOAN_NEWS && k->terms.stop_ms == 0) {
        end_loan(k, "the program does not run here any more");
    } else if (k->terms.stop_ms != 0 && now >= k->terms.stop_ms) {
        end_loan(k, "the lock was not confirmed in time");
    } else if (k->terms.stop_ms > now + LOAN_MAX_MS) {
        k->terms.stop_ms = now + LOAN_MAX_MS;
    }
}

static void keep_addresses(struct keeper *k)
{
    while (!is_stopping) {
        if (k->socket < 0) {
            connect_to_lender(k);
            continue;
        }
        hear_from_lender(k);
        for (struct kept_address *a = k->addresses; k->terms.stop_ms != 0 && a < k->addresses + k->n; a++) {
            if (is_renewal_due(a, k->terms)) {
                renew(a, k->terms);
            }
            announce_if_due(a);
        }
    }
    end_loan(k, "`dust address` is stopping");
}

static void on_stop_signal(int number)
{
    (void)number;
    is_stopping = true;
}

int run_address(struct request *r)
{
    static struct keeper k;
    const struct sigaction stop = {.sa_handler = on_stop_signal};

    k = (struct keeper){.directory = r->args[0], .n = r->addresses.n, .socket = -1, .alone_since_ms = clock_ms()};
    if (k.n == 0) {
        return complain(EXIT_USAGE, "there is no address to keep. Give one with --address IP, as `dust run` has it");
    }
    for (unsigned i = 0; i < k.n; i++) {
        int rv = read_value(r->addresses.items[i], false, &k.addresses[i].ip);

        if (rv != EXIT_OK) {
            return rv;
        }
    }
    if (address_check_privilege() != EXIT_OK) {
        return EXIT_FAILED;
    }
    complain_with_times();
    for (struct kept_address *a = k.addresses; a < k.addresses + k.n; a++) {
        if (floating_ip_interface(&a->ip) == 0) {
            warn_once(a, NO_ROUTE);
        }
    }
    sigaction(SIGTERM, &stop, NULL);
    sigaction(SIGINT, &stop, NULL);
    sigaction(SIGHUP, &stop, NULL);
    keep_addresses(&k);
    return EXIT_OK;
}
