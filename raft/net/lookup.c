/* getaddrinfo can block for many seconds and cannot be cancelled. So each lookup has a detached thread, which shares
 * nothing with its caller except the struct lookup, and the caller polls for the answer.
 *
 *   asked ──getaddrinfo returns──▶ answered        freed when both the thread and the caller have released it
 *
 * Invariants
 *   - Only the thread writes the answer, and only before it sets `answered`.
 *   - Nobody waits for the thread. It holds none of dust's locks or descriptors, and the library is never unloaded.
 *
 * Failure cases
 *   - The resolver hangs: the caller may give up, close the database, fork or exit. Other lookups go on.
 *   - There is no memory or no thread: the caller tries again later. */
#include "raft/net/lookup.h"

#include <netdb.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "vfs/util/clock.h"
#include "vfs/util/thread.h"

#define POLL_MS 2

struct lookup {
    atomic_uint references;
    atomic_bool answered;
    struct address name;
    bool loopback_only;
    struct answer answer;
};

/* Converts one of the resolver's results. False for an address that a member cannot use: a wildcard, or a link-local
 * one, which needs an interface. */
static bool to_address(const struct addrinfo *info, uint16_t port, struct address *out)
{
    *out = (struct address){.is_v6 = info->ai_family == AF_INET6, .port = port};
    if (info->ai_family == AF_INET6) {
        const struct sockaddr_in6 *v6 = (const void *)info->ai_addr;

        if (IN6_IS_ADDR_LINKLOCAL(&v6->sin6_addr)) {
            return false;
        }
        memcpy(out->ip, &v6->sin6_addr, sizeof v6->sin6_addr);
    } else if (info->ai_family == AF_INET) {
        const struct sockaddr_in *v4 = (const void *)info->ai_addr;

        memcpy(out->ip, &v4->sin_addr, sizeof v4->sin_addr);
    }
    address_set_text(out);
    return !address_is_any(out);
}

static int compare(const void *first, const void *second)
{
    const struct address *a = first, *b = second;

    return a->is_v6 != b->is_v6 ? a->is_v6 - b->is_v6 : memcmp(a->ip, b->ip, sizeof a->ip);
}

static void add(struct answer *answer, const struct address *a)
{
    for (unsigned i = 0; i < answer->n; i++) {
        if (compare(&answer->addresses[i], a) == 0) {
            return;
        }
    }
    if (answer->n < LOOKUP_ADDRESSES_MAX) {
        answer->addresses[answer->n++] = *a;
    }
}

/* Calls getaddrinfo, and returns its code. /etc/hosts does not match a name that ends with a dot, so such a name is
 * tried without the dot as well. That answer counts unless the resolver has appended a search domain, which is what the
 * dot forbids. */
static int ask(const char *host, struct addrinfo **list)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    size_t length = strlen(host);
    char bare[ADDRESS_TEXT_MAX];
    int rv = getaddrinfo(host, NULL, &hints, list);

    if (rv == 0 || host[length - 1] != '.') {
        return rv;
    }
    snprintf(bare, sizeof bare, "%.*s", (int)length - 1, host);
    hints.ai_flags = AI_CANONNAME;
    if (getaddrinfo(bare, NULL, &hints, list) != 0) {
        return rv;
    }
    if ((*list)->ai_canonname != NULL && strncasecmp((*list)->ai_canonname, host, length) == 0) {
        freeaddrinfo(*list);
        return rv;
    }
    return 0;
}

/* Asks the resolver, which blocks, and fills the answer with the usable addresses in a fixed order. */
static void resolve(const struct address *name, bool loopback_only, struct answer *answer)
{
    char host[ADDRESS_TEXT_MAX];
    struct addrinfo *list = NULL;
    struct address a;
    int rv;

    snprintf(host, sizeof host, "%.*s", (int)strcspn(name->text, ":"), name->text);
    rv = ask(host, &list);
    if (rv != 0) {
        err_set(&answer->why, rv == EAI_NONAME || rv == EAI_NODATA ? DUST_NOTFOUND : DUST_AGAIN,
            "the host name in %s does not resolve (%s)", name->text, gai_strerror(rv));
        return;
    }

    /* This reason, or the one in the loop, counts only if no address is left. */
    err_set(&answer->why, DUST_NOTFOUND, "the host name in %s resolves only to wildcard or link-local addresses",
        name->text);
    for (const struct addrinfo *info = list; info != NULL; info = info->ai_next) {
        if (!to_address(info, name->port, &a)) {
            continue;
        }
        if (!loopback_only || address_is_loopback(&a)) {
            add(answer, &a);
        } else {
            err_set(&answer->why, DUST_REFUSED,
                "%s resolves to %s, which is not a loopback address: without a cluster key, members can only use "
                "loopback addresses such as 127.0.0.1. Create a key with `dust key FILE` and pass it with keyfile=FILE "
                "(or --keyfile FILE)",
                name->text, a.text);
        }
    }
    freeaddrinfo(list);
    qsort(answer->addresses, answer->n, sizeof answer->addresses[0], compare);
}

static void *run(void *arg)
{
    struct lookup *l = arg;

    resolve(&l->name, l->loopback_only, &l->answer);
    atomic_store(&l->answered, true);
    lookup_release(l);
    return NULL;
}

/* Starts a detached thread that looks up a host name. */
struct lookup *lookup_start(const struct address *name, bool loopback_only)
{
    struct lookup *l = calloc(1, sizeof *l);
    pthread_t thread;

    if (l == NULL) {
        return NULL;
    }

    /* The thread and the caller each have a reference, because either may finish first. */
    atomic_init(&l->references, 2);
    l->name = *name;
    l->loopback_only = loopback_only;
    if (thread_begin(&thread, run, l) != 0) {
        free(l);
        return NULL;
    }
    pthread_detach(thread);
    return l;
}

const struct answer *lookup_answer(const struct lookup *l)
{
    return atomic_load(&l->answered) ? &l->answer : NULL;
}

void lookup_release(struct lookup *l)
{
    if (l != NULL && atomic_fetch_sub(&l->references, 1) == 1) {
        free(l);
    }
}

void lookup_unanswered(const struct address *name, struct err *why)
{
    err_set(why, DUST_AGAIN, "the host name in %s does not resolve (the resolver has not answered)", name->text);
}

/* Looks up an address, and polls for the answer until the time is up. */
void lookup_wait(const struct address *address, bool loopback_only, uint32_t ms, struct answer *out)
{
    uint64_t until = clock_ms() + ms;
    struct lookup *l;

    out->n = 0;
    if (!address->is_name) {
        out->addresses[out->n++] = *address;
        return;
    }
    l = lookup_start(address, loopback_only);
    while (l != NULL && lookup_answer(l) == NULL && clock_ms() < until) {
        poll(NULL, 0, POLL_MS);
    }
    if (l != NULL && lookup_answer(l) != NULL) {
        *out = l->answer;
    } else {
        lookup_unanswered(address, &out->why);
    }
    lookup_release(l);
}
