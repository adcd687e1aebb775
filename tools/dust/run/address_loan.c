#include "tools/dust/run/address_loan.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#include "tools/dust/cli/config_file.h"
#include "tools/dust/cli/pasted.h"
#include "tools/dust/common/address_values.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/host/own_start.h"
#include "tools/dust/run/floating_ip.h"
#include "tools/dust/run/lending.h"
#include "tools/dust/run/signals.h"
#include "vfs/util/clock.h"

#define LOOK_MS 20
#define ARRIVAL_MS 5000U
#define PUBLISH_MS 2000U
#define EXPIRY_MS (FLOATING_LIFETIME_MAX_S * 1000 + FLOATING_EXPIRY_SLACK_MS)

struct addresses {
    struct floating_ip ips[SELECTION_MAX];
    unsigned n;
};

static struct {
    struct addresses given;
    const char *directory;
    const char *flags_path; /* not NULL: the addresses are those of this file, from which `dust address` has them too */
    uint64_t stop_ms;       /* 0: nothing is lent */
    uint64_t inherited_until_ms; /* a former process's addresses may be there until then */
} loan;

static int compare_ips(const void *a, const void *b)
{
    return strcmp(((const struct floating_ip *)a)->text, ((const struct floating_ip *)b)->text);
}

/* Returns them in a form that is the same on every machine. */
static const char *text_of(struct addresses all, char out[ADDRESSES_TEXT_SIZE])
{
    size_t n = 0;

    qsort(all.ips, all.n, sizeof all.ips[0], compare_ips);
    out[0] = '\0';
    for (unsigned i = 0; i < all.n && n < ADDRESSES_TEXT_SIZE; i++) {
        n += (size_t)snprintf(out + n, ADDRESSES_TEXT_SIZE - n, "%s%s", i != 0 ? " " : "", all.ips[i].text);
    }
    return out;
}

/* False: the file cannot be read, or has a value that is no address. */
static bool read_flags(const char *path, struct addresses *out)
{
    static struct config flags;
    bool is_valid = config_load(path, &flags, NULL) == DUST_OK;

    out->n = 0;
    for (const struct config_line *line = flags.lines; is_valid && line < flags.lines + flags.n; line++) {
        if (line->name != NULL && line->value != NULL && strcmp(line->name, "--address") == 0) {
            char value[INET6_ADDRSTRLEN + 1];
            size_t n;
            const char *start = pasted_trim(line->value, SYNTAX_PLAIN, &n);

            snprintf(value, sizeof value, "%.*s", (int)n, start);
            is_valid = out->n < SELECTION_MAX && floating_ip_read(value, &out->ips[out->n++]);
        }
    }
    config_free(&flags);
    return is_valid;
}

int address_loan_init(const struct request *r)
{
    char given[ADDRESSES_TEXT_SIZE], listed[ADDRESSES_TEXT_SIZE];
    struct addresses in_file;
    int rv = EXIT_OK;

    if (r->addresses.n != 0 && r->data == NULL) {
        return complain(EXIT_USAGE, "--address follows the program of --data. Give --data DIR too");
    }
    for (unsigned i = 0; rv == EXIT_OK && i < r->addresses.n; i++) {
        rv = floating_ip_parse(r->addresses.items[i], &loan.given.ips[i]);
    }
    loan.given.n = r->addresses.n;
    loan.directory = r->data;

    /* Others than the file's have come from the command line, which outranks it. */
    if (rv == EXIT_OK && r->data != NULL && r->config_path != NULL && read_flags(r->config_path, &in_file) &&
        strcmp(text_of(in_file, listed), text_of(loan.given, given)) == 0) {
        loan.flags_path = r->config_path;
    }
    return rv;
}

/* Returns the first address that is in this state, or NULL. */
static const struct floating_ip *find(enum floating_presence presence)
{
    for (unsigned i = 0; i < loan.given.n; i++) {
        if (floating_ip_presence(&loan.given.ips[i], NULL) == presence) {
            return &loan.given.ips[i];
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
    if (loan.given.n == 0) {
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
    for (unsigned i = 0; i < loan.given.n; i++) {
        if (!lending_has_keeper() || floating_ip_interface(&loan.given.ips[i]) == 0) {
            return &loan.given.ips[i];
        }
    }
    return NULL;
}

void address_loan_publish(void)
{
    static uint64_t published_ms;
    const struct floating_ip *lacking = NULL;
    bool is_first = published_ms == 0;
    char text[ADDRESSES_TEXT_SIZE];
    struct addresses in_file;

    if (!is_first && clock_ms() - published_ms < PUBLISH_MS) {
        return;
    }
    published_ms = clock_ms();

    /* `dust setup` changes the addresses without restarting the application. */
    if (loan.flags_path != NULL && read_flags(loan.flags_path, &in_file)) {
        loan.given = in_file;
    }

    /* `dust address` needs a moment to connect. */
    if (!is_first) {
        lacking = find_lacking();
    }
    (void)own_start_publish(ADDRESSES_VALUE, text_of(loan.given, text));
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
