#include "tools/run/address_loan.h"

#include <poll.h>

#include "tools/common/complain.h"
#include "tools/common/fingerprint_list.h"
#include "tools/dust/own_start.h"
#include "tools/run/floating_ip.h"
#include "tools/run/lending.h"
#include "tools/run/signals.h"
#include "vfs/util/clock.h"

#define LOOK_MS 20
#define ARRIVAL_MS 5000U
#define PUBLISH_MS 2000U
#define EXPIRY_MS (FLOATING_LIFETIME_MAX_S * 1000 + FLOATING_EXPIRY_SLACK_MS)

static struct {
    struct floating_ip ips[SELECTION_MAX];
    unsigned n;
    const char *directory;
    uint64_t stop_ms;            /* 0: nothing is lent */
    uint64_t inherited_until_ms; /* a former process's addresses may be there until then */
} loan;

int address_loan_init(const struct request *r)
{
    int rv = EXIT_OK;

    if (r->addresses.n != 0 && r->data == NULL) {
        return complain(EXIT_USAGE, "--address follows the program of --data. Give --data DIR too");
    }
    for (unsigned i = 0; rv == EXIT_OK && i < r->addresses.n; i++) {
        rv = floating_ip_parse(r->addresses.items[i], &loan.ips[i]);
    }
    loan.n = r->addresses.n;
    loan.directory = r->data;
    return rv;
}

/* Returns the first address that is in this state, or NULL. */
static const struct floating_ip *find(enum floating_presence presence)
{
    for (unsigned i = 0; i < loan.n; i++) {
        if (floating_ip_presence(&loan.ips[i], NULL) == presence) {
            return &loan.ips[i];
        }
    }
    return NULL;
}

bool address_loan_extend(const struct lock_claim *claim)
{
    if (!claim->waits || loan.directory == NULL) {
        return true;
    }
    if (loan.stop_ms != 0 && clock_boot_ms() >= loan.stop_ms) {
        return false;
    }
    loan.stop_ms = claim_deadline(claim).stop_ms;
    lending_lend_address((struct address_terms){loan.stop_ms, claim->confirmed_ms + claim->lease_ms});
    return true;
}

bool address_loan_begin(struct lock_claim *claim, bool (*tick)(void *ctx), void *ctx)
{
    uint64_t until_ms = clock_ms() + ARRIVAL_MS;
    const struct floating_ip *missing;

    address_loan_extend(claim);
    while (claim->waits && (missing = find(FLOATING_ABSENT)) != NULL) {
        if (clock_ms() >= until_ms) {
            log_warning("starting the program without the address %s, so clients cannot reach it there. Run `dust "
                        "address %s --address %s` as root on this machine, or see its log",
                missing->text, loan.directory, missing->text);
            break;
        }
        poll(NULL, 0, LOOK_MS);
        if (!tick(ctx) || claim_renew(claim) != CLAIM_KEPT || !address_loan_extend(claim)) {
            return false;
        }
    }
    return true;
}

void address_loan_inherit(void)
{
    loan.inherited_until_ms = clock_ms() + EXPIRY_MS;
}

static bool is_any_present(void)
{
    if (loan.n == 0) {
        return clock_ms() < loan.inherited_until_ms && floating_ip_any_is_held();
    }
    return find(FLOATING_HELD) != NULL;
}

/* Returns an address that this machine lacks although it is lent, or that it could not get. */
static const struct floating_ip *find_lacking(void)
{
    if (loan.stop_ms != 0) {
        return find(FLOATING_ABSENT);
    }
    for (unsigned i = 0; i < loan.n; i++) {
        if (!lending_has_keeper() || floating_ip_interface(&loan.ips[i]) == 0) {
            return &loan.ips[i];
        }
    }
    return NULL;
}

void address_loan_publish(void)
{
    static uint64_t published_ms;
    const struct floating_ip *lacking;

    /* The first call only starts the clock, because `dust address` needs a moment to connect. */
    if (published_ms == 0) {
        published_ms = clock_ms();
    }
    if (loan.n == 0 || clock_ms() - published_ms < PUBLISH_MS) {
        return;
    }
    published_ms = clock_ms();
    lacking = find_lacking();
    (void)own_start_publish(LACKING_ADDRESS_VALUE, lacking != NULL ? lacking->text : NULL);
}

void address_loan_recall(void)
{
    loan.stop_ms = 0;
    lending_lend_address((struct address_terms){0, 0});
}

void address_loan_end(struct lock_claim *claim)
{
    uint64_t until_ms = clock_ms() + EXPIRY_MS;
    const struct floating_ip *left = NULL;

    address_loan_recall();
    while (lending_has_lent_address() || (clock_ms() < until_ms && is_any_present())) {
        if (claim->token != 0 && clock_boot_ms() < claim_deadline(claim).stop_ms) {
            claim_renew(claim);
        }
        signals_limit_next_step();
        poll(NULL, 0, LOOK_MS);
    }
    if (clock_ms() >= until_ms) {
        left = find(FLOATING_HELD);
    }
    if (left != NULL) {
        log_warning("something else keeps renewing the address %s. Give each application its own", left->text);
    }
}
