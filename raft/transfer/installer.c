/* The snapshot lists the head of every added database. Those whose files here are older are fetched one after the
 * other. Then receiver.c gets the message, and does the same for the first database.
 *
 *   idle ──InstallSnapshot──▶ holding ──the next database is awake──▶ fetching ──▶ holding ──none is left──▶ idle
 *
 * Invariant: libraft installs a snapshot only when every file holds the log up to its index. Otherwise this member
 * would vouch for entries that it does not have.
 *
 * Failure cases
 *   - A newer snapshot arrives: it replaces the pending one. Databases that have not changed since are skipped.
 *   - The leader changes, or this process ends: the files keep what they have got, and the next snapshot skips them.
 *   - The leader has dropped a database since: it is skipped. The log brings the drop.
 *   - A database cannot be opened here, or read there: it is tried again, and the member stays behind meanwhile. */
#include "raft/transfer/installer.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "raft/core/state.h"
#include "raft/replication/catalog.h"
#include "raft/replication/checkpointer.h"
#include "raft/replication/io.h"
#include "raft/replication/name_records.h"
#include "raft/transfer/receiver.h"

#define RETRY_MS 200U
#define WOKEN_AHEAD 2U /* databases that are opened while another is being fetched */

struct installer {
    bool holds;
    struct raft_message held;
    struct descriptor descriptor; /* it points into `held` */
    size_t at;                    /* the listings before this one need nothing */
    raft_id from;
    char address[ADDRESS_TEXT_MAX];
    uint64_t tried, tried_ms; /* the last database that was to be fetched */
};

struct installer *installer_new(void)
{
    return calloc(1, sizeof(struct installer));
}

static void free_message(struct raft_message *m)
{
    raft_configuration_close(&m->install_snapshot.conf);
    raft_free(m->install_snapshot.data.base);
}

void installer_stop(struct node *n)
{
    if (n->installer->holds) {
        n->installer->holds = false;
        free_message(&n->installer->held);
    }
}

/* Hands the InstallSnapshot to the receiver, or to libraft if the first database needs no pages. */
static void pass_on(struct node *n, struct raft_message *m, raft_id from, const char *address)
{
    m->server_id = from;
    m->server_address = address;
    if (!receiver_intercept(n, m, from, address)) {
        io_deliver(n, m);
    }
}

static bool is_outdated(const struct node *n, const struct raft_install_snapshot *s)
{
    return s->term < n->raft.current_term || s->last_index <= n->raft.last_applied;
}

/* Holds an InstallSnapshot back while the added databases are brought up to it. The catalog takes its listings over at
 * once. */
void installer_take(struct node *n, struct raft_message *m, raft_id from, const char *address)
{
    const struct raft_install_snapshot *s = &m->install_snapshot;
    struct installer *i = n->installer;
    struct descriptor d;

    /* There is nothing to fetch here for a snapshot that is outdated or has no readable descriptor. */
    if (is_outdated(n, s) || descriptor_read(s->data.base, s->data.len, &d) != DUST_OK) {
        pass_on(n, m, from, address);
        return;
    }
    if (catalog_adopt(n, s->last_index, &d) != DUST_OK) {
        free_message(m); /* the leader will send it again */
        return;
    }

    /* This snapshot replaces one that is still held. */
    installer_stop(n);
    *i = (struct installer){.holds = true, .held = *m, .descriptor = d, .from = from};
    snprintf(i->address, sizeof i->address, "%s", address);
    installer_poll(n);
}

/* The next row from *at on whose file is too old. *at moves past it, and *before to it. */
static struct catalog_row *next_needed(struct node *n, size_t *at, size_t *before)
{
    const struct installer *i = n->installer;
    struct listing l;

    for (*before = *at; listing_read(i->descriptor.listings, i->descriptor.listings_len, at, &l); *before = *at) {
        struct catalog_row *row = catalog_find(n, l.id);

        if (row == NULL || row->dropped_at != 0 || row->is_doomed || vid_none(&l.born)) {
            continue;
        }

        /* The row may not know yet of a checkpoint or a transfer that has just ended. */
        if (row->replica != NULL) {
            checkpointer_note_saved(row->replica);
        }
        if (!vid_equal(&row->saved, &l.head) && row->saved_until < i->held.install_snapshot.last_index) {
            return row;
        }
    }
    return NULL;
}

/* Wakes the database, and starts its transfer once it is awake. `after` is the offset of the next listing. */
static void fetch(struct node *n, struct catalog_row *row, size_t after)
{
    struct installer *i = n->installer;
    struct catalog_row *next;
    size_t unused;

    catalog_want(n, row);
    if (row->replica == NULL || (i->tried == row->listing.id && node_now(n) - i->tried_ms < RETRY_MS)) {
        return;
    }
    if (!receiver_fetch(row->replica, &i->held.install_snapshot, i->from, i->address)) {
        return;
    }
    i->tried = row->listing.id;
    i->tried_ms = node_now(n);

    /* Open the next databases meanwhile, so that their transfers can follow at once. */
    for (unsigned k = 0; k < WOKEN_AHEAD && (next = next_needed(n, &after, &unused)) != NULL; k++) {
        catalog_want(n, next);
    }
}

/* Fetches the next added database that is older than the held snapshot, and passes the snapshot on when none is
 * left. */
void installer_poll(struct node *n)
{
    struct installer *i = n->installer;
    const struct replica *busy_with = receiver_replica(n);
    struct catalog_row *row;
    struct raft_message m;
    size_t at = i->at;

    if (i->holds && is_outdated(n, &i->held.install_snapshot)) {
        installer_stop(n);
    }

    /* One database is fetched at a time. The name records have to be on disk first, because the snapshot takes the
     * renames out of the log. */
    if (!i->holds || (busy_with != NULL && busy_with->id != 0) || !name_records_are_saved(n)) {
        return;
    }
    row = next_needed(n, &at, &i->at);
    if (row != NULL) {
        fetch(n, row, at);
        return;
    }
    assert(i->at == i->descriptor.listings_len); /* no listing is left */
    m = i->held;
    i->holds = false;
    pass_on(n, &m, i->from, i->address);
}
