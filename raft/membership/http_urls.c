/* Members tell each other where their HTTP servers are. The URLs are kept in memory only, and expire.
 *
 * The server renews its member's URL by calling dust_advertise_http. The member sends the URL straight to every other
 * member, so no leader is involved. It sends at once when the URL or the set of receivers
 * changes, and then at doubling intervals of up to a second, because a message can be lost.
 *
 *   silent ──a URL is set──▶ announcing ──it is withdrawn or expires──▶ withdrawing ──five messages──▶ silent
 *
 * Invariants
 *   - A member's URL is learned only from that member, so there are no versions to compare.
 *   - A member without a URL sends nothing, except to withdraw one.
 *
 * Failure cases
 *   - The server's process ends: its URL expires on its own member, which withdraws it.
 *   - The member dies or is cut off: its URL expires on the others.
 *   - The member restarts: the others drop its URL as soon as they learn of the new incarnation.
 *   - A receiver joins or restarts: the leader's status heartbeat names its incarnation, which changes the set. */
#include "raft/membership/http_urls.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/member_records.h"
#include "raft/core/rpc.h"
#include "vfs/util/clock.h"

#define LIFETIME_MS 5000U
#define FIRST_INTERVAL_MS 40U
#define LAST_INTERVAL_MS 1000U

struct line {
    raft_id id;
    uint64_t incarnation;
    uint64_t expires_ms; /* by clock_ms() */
    char url[HTTP_URL_MAX];
};

struct http_urls {
    char own[HTTP_URL_MAX];          /* under the node's mutex */
    _Atomic uint64_t own_expires_ms; /* by clock_ms(); 0: it has never had one */

    char sent[HTTP_URL_MAX];
    uint64_t receivers;   /* a checksum of the incarnations that it was sent to */
    uint64_t due_ms;      /* of the next message */
    uint32_t interval_ms; /* 0: silent */

    struct line lines[MAX_MEMBERS];
};

struct http_urls *http_urls_new(void)
{
    return calloc(1, sizeof(struct http_urls));
}

/* ---- this member's URL ---- */

void http_urls_set_own(struct node *n, const char *url)
{
    pthread_mutex_lock(&n->mutex);
    snprintf(n->http_urls->own, HTTP_URL_MAX, "%s", url);
    n->http_urls->own_expires_ms = clock_ms() + LIFETIME_MS;
    pthread_mutex_unlock(&n->mutex);
}

/* Copies this member's URL, or an empty string if it has expired. */
static void get_own(struct node *n, char out[HTTP_URL_MAX])
{
    uint64_t expires_ms = n->http_urls->own_expires_ms;

    out[0] = '\0';
    if (expires_ms != 0 && clock_ms() < expires_ms) {
        pthread_mutex_lock(&n->mutex);
        memcpy(out, n->http_urls->own, HTTP_URL_MAX);
        pthread_mutex_unlock(&n->mutex);
    }
}

/* Returns a number that changes when a receiver joins, leaves or restarts. */
static uint64_t receivers_checksum(const struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    uint64_t sum = 0;

    for (unsigned i = 0; i < conf->n; i++) {
        if (conf->servers[i].id != n->self.id) {
            sum += conf->servers[i].id + starts_known(&n->starts, conf->servers[i].id);
        }
    }
    return sum;
}

static void send_to_all(struct node *n, const char *url)
{
    const struct raft_configuration *conf = &n->raft.configuration;

    for (unsigned i = 0; i < conf->n; i++) {
        if (conf->servers[i].id != n->self.id) {
            rpc_send(n, node_address(n, &conf->servers[i]), conf->servers[i].id, http_url_encode(url));
        }
    }
}

/* Sends this member's URL to the others: at once after a change, and then at growing intervals in case a message is
 * lost. */
void http_urls_tick(struct node *n)
{
    struct http_urls *u = n->http_urls;
    char url[HTTP_URL_MAX];
    uint64_t receivers;

    get_own(n, url);
    if ((url[0] == '\0' && u->interval_ms == 0) || !node_knows(n, n->self.id)) {
        return;
    }
    receivers = receivers_checksum(n);
    if (strcmp(url, u->sent) != 0 || receivers != u->receivers) {
        snprintf(u->sent, sizeof u->sent, "%s", url);
        u->receivers = receivers;
        u->interval_ms = FIRST_INTERVAL_MS;
    } else if (node_now(n) < u->due_ms) {
        return;
    }
    send_to_all(n, url);
    u->due_ms = node_now(n) + u->interval_ms;
    u->interval_ms *= 2;

    /* A URL is repeated for as long as it is set. A withdrawal is not, because the others' copies expire anyway. */
    if (u->interval_ms > LAST_INTERVAL_MS) {
        u->interval_ms = url[0] != '\0' ? LAST_INTERVAL_MS : 0;
    }
}

/* ---- the others' URLs ---- */

/* Stores the URL that another member has sent, until it expires. */
void http_urls_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct line *line = MEMBER_RECORD(n->http_urls->lines, from->from);

    if (!n->running || !node_knows(n, from->from)) {
        return;
    }

    /* A member without a line gets one that no present member has. */
    if (line == NULL) {
        line = VACANT_RECORD(n, n->http_urls->lines);
    }
    if (line == NULL || !http_url_decode(note, line->url)) {
        n->messages_rejected++;
        return;
    }
    line->id = from->from;
    line->incarnation = from->boot;
    line->expires_ms = clock_ms() + LIFETIME_MS;
}

void http_urls_get(struct node *n, raft_id id, char out[HTTP_URL_MAX])
{
    const struct line *line = MEMBER_RECORD(n->http_urls->lines, id);

    out[0] = '\0';
    if (id == n->self.id) {
        get_own(n, out);
    } else if (line != NULL && clock_ms() < line->expires_ms &&
               STARTS_OF(line->incarnation) >= STARTS_OF(starts_known(&n->starts, id))) {
        memcpy(out, line->url, HTTP_URL_MAX);
    }
}
