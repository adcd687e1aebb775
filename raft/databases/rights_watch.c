/* Once a second, and when a record has arrived, the thread pool looks at the databases' files (core/rights_table.c), whether they
 * are awake or not. A round covers ROUND_MAX of them, and the next goes on from there.
 *
 *   idle ──ROUND_MS, or a record has changed──▶ looking, and then saving the table ──▶ idle
 *
 * A member sends the records that have changed to its partners: the leader's are all members, and a follower's is the leader. Without
 * a leader that shares rights, all members are partners. A follower also sends its table's digest once a second, and if the partner's
 * differs, each sends the other all of its records.
 *
 * Failure cases
 *   - A message is lost, or a member was down or has joined: the digests differ.
 *   - A member runs an older release: it is sent nothing, and its files stay as they are until it is upgraded.
 *   - The file system hangs: only the round waits. */
#include "raft/databases/rights_watch.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/rights_table.h"
#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/identity/root.h"
#include "raft/membership/versions.h"
#include "raft/net/messages.h"
#include "raft/replication/catalog.h"
#include "raft/util/work.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/off_stack.h"

#define ROUND_MS 1000U
#define ROUND_MAX 1000U
#define DIGEST_MS 1000U
#define MESSAGE_BYTES 32768U

/* note.num[0] of RPC_RIGHTS. The values are part of the wire format. */
enum step {
    STEP_RECORDS, /* note.data has some */
    STEP_DIGEST,  /* note.num[1] is the sender's */
    STEP_ASK,     /* send all of yours */
};

enum sharing { SHARING_UNKNOWN, SHARING_NO, SHARING_YES };

struct rights_watch {
    uint64_t digest_ms; /* when the next one is due */
    uint64_t partners;  /* the sum of the ids that the last one went to */

    uint64_t round_ms; /* when the next one is due */
    bool has_arrivals; /* a record has changed since the last one began */
    unsigned next_row;

    /* The round under way. */
    struct work work;
    bool is_looking, saves;
    struct listing *listings;
    unsigned n_listings;
};

struct rights_watch *rights_watch_new(void)
{
    return calloc(1, sizeof(struct rights_watch));
}

static bool is_gone(const struct node *n, uint64_t id)
{
    const struct catalog_row *row = catalog_find(n, id);

    return id != 0 && id <= catalog_position(n) && (row == NULL || row->dropped_at != 0);
}

/* ---- messages ---- */

static enum sharing sharing_of(const struct node *n, raft_id id)
{
    if (versions_member_has(n, id, "0.9.0")) {
        return SHARING_YES;
    }
    return versions_member_is_known(n, id) ? SHARING_NO : SHARING_UNKNOWN;
}

static bool is_partner(const struct node *n, raft_id id)
{
    raft_id leader = node_leader(n, NULL);

    if (id == n->self.id || sharing_of(n, id) != SHARING_YES) {
        return false;
    }
    return leader == n->self.id || leader == id || leader == 0 || sharing_of(n, leader) != SHARING_YES;
}

static void send_to_partners(struct node *n, struct note note)
{
    const struct raft_configuration *conf = &n->raft.configuration;

    for (unsigned i = 0; i < conf->n; i++) {
        if (is_partner(n, conf->servers[i].id)) {
            rpc_send(n, node_address(n, &conf->servers[i]), conf->servers[i].id, note);
        }
    }
}

/* Sends all records to one member, or with NULL the news to the partners. */
static void send_records(struct node *n, const struct wire_head *to)
{
    OFF_STACK(uint8_t, bytes, MESSAGE_BYTES);
    struct note note = {.kind = RPC_RIGHTS, .num[0] = STEP_RECORDS, .data = bytes};
    uint64_t next = 0;

    while ((note.data_len = (uint32_t)rights_table_encode(n, to == NULL, &next, bytes, MESSAGE_BYTES)) != 0) {
        if (to != NULL) {
            rpc_send(n, to->address, to->from, note);
        } else {
            send_to_partners(n, note);
        }
    }
}

void rights_watch_send_news(struct node *n)
{
    if (n->running && rights_table_has_news(n)) {
        send_records(n, NULL);
    }
}

/* Sends the digest when it is due, and at once to a new partner. */
static void send_digest(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    struct rights_watch *w = n->rights_watch;
    uint64_t partners = 0;

    for (unsigned i = 0; i < conf->n; i++) {
        partners += is_partner(n, conf->servers[i].id) ? conf->servers[i].id : 0;
    }
    if (!node_is_leader(n) && (partners != w->partners || node_now(n) >= w->digest_ms)) {
        send_to_partners(n, (struct note){.kind = RPC_RIGHTS, .num = {STEP_DIGEST, rights_table_digest(n)}});
        w->digest_ms = node_now(n) + DIGEST_MS;
    }
    w->partners = partners;
}

static void merge_records(struct node *n, const struct note *note)
{
    struct rights_record record;
    size_t at = 0;

    while (rights_record_read(note->data, note->data_len, &at, &record)) {
        if (record.database != UINT64_MAX && !is_gone(n, record.database) && rights_table_merge(n, &record)) {
            n->rights_watch->has_arrivals = true;
        }
    }
    n->messages_rejected += at != note->data_len;
}

void rights_watch_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    if (!n->running || !rights_table_update(n)) {
        return;
    }
    if (note->num[0] == STEP_RECORDS) {
        merge_records(n, note);
        rights_watch_send_news(n);
    } else if (note->num[0] == STEP_DIGEST && note->num[1] != rights_table_digest(n)) {
        send_records(n, from);
        rpc_send(n, from->address, from->from, (struct note){.kind = RPC_RIGHTS, .num[0] = STEP_ASK});
    } else if (note->num[0] == STEP_ASK) {
        send_records(n, from);
    }
}

/* ---- rounds ---- */

static struct database_file file_at(const struct listing *l, const char *path, const char *own_path)
{
    return (struct database_file){
        .id = l->id, .importer = l->importer, .path = path, .own_path = own_path, .name_len = strlen(l->name)};
}

void rights_watch_settle(struct node *n, const struct placement *p, bool is_added_here)
{
    struct database_file file = file_at(&p->listing, p->path, p->own_path);

    file.is_added_here = is_added_here;
    if (!is_file_store(p->listing.name)) {
        rights_table_settle(n, &file);
    }
}

/* It costs more to find out whose a file is than to read its rights, so that comes second. */
static void look_at(struct node *n, const struct root *root, const struct listing *l)
{
    OFF_STACK(struct placement, p, 1);
    struct database_file file = file_at(l, p->own_path, p->own_path);
    int len = snprintf(p->own_path, sizeof p->own_path, "%s/%s", root->dir, l->name);

    if (len >= PATH_SIZE || rights_table_is_settled(n, &file)) {
        return;
    }
    p->first = n->db;
    p->cluster = n->self.cluster;
    p->listing = *l;
    if (placement_find(p)) {
        rights_watch_settle(n, p, false);
    }
}

/* In the thread pool. */
static void round_run(struct work *work)
{
    struct node *n = work->data;
    const struct rights_watch *w = n->rights_watch;
    OFF_STACK(struct root, root, 1);

    rights_table_settle(n, &(struct database_file){.path = n->db->path, .own_path = n->db->path});
    if (w->n_listings != 0 && root_load(n->db->path, root, NULL) == DUST_OK) {
        for (unsigned i = 0; i < w->n_listings; i++) {
            look_at(n, root, &w->listings[i]);
        }
    }
    if (w->saves || rights_table_needs_save(n)) {
        rights_table_save(n);
    }
}

static void round_done(struct work *work)
{
    struct node *n = work->data;
    struct rights_watch *w = n->rights_watch;

    free(w->listings);
    w->listings = NULL;
    w->is_looking = false;
}

/* Copies what the round needs, because the thread pool must not read the catalog. */
static void list_rows(struct node *n)
{
    struct rights_watch *w = n->rights_watch;
    unsigned count = catalog_size(n) < ROUND_MAX ? catalog_size(n) : ROUND_MAX;

    w->n_listings = 0;
    w->listings = count != 0 ? malloc(count * sizeof *w->listings) : NULL;
    for (unsigned i = 0; i < count && w->listings != NULL; i++) {
        const struct catalog_row *row = catalog_at(n, w->next_row++ % catalog_size(n));

        if (row->dropped_at == 0 && row_has_content(row) && row->move == MOVE_IN_PLACE &&
            !is_file_store(row->listing.name)) {
            w->listings[w->n_listings++] = row->listing;
        }
    }
}

static void note_old_members(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    uint64_t ids[MAX_MEMBERS];
    unsigned count = 0;

    for (unsigned i = 0; i < conf->n && i < MAX_MEMBERS; i++) {
        if (sharing_of(n, conf->servers[i].id) == SHARING_NO) {
            ids[count++] = conf->servers[i].id;
        }
    }
    rights_table_set_old_members(n, ids, count);
}

/* As a rule, only the rounds that are due save the table, so that adding many databases does not write it for each. */
static void begin_round(struct node *n)
{
    struct rights_watch *w = n->rights_watch;

    w->saves = node_now(n) >= w->round_ms;
    if (w->saves) {
        w->round_ms = node_now(n) + ROUND_MS;
        rights_table_prune(n, is_gone);
    }
    w->has_arrivals = false;
    list_rows(n);
    w->is_looking = true;
    w->work.data = n;
    work_queue(&n->loop, &w->work, round_run, round_done);
}

void rights_watch_tick(struct node *n)
{
    const struct rights_watch *w = n->rights_watch;

    if (n->stopping || !rights_table_update(n)) {
        return;
    }
    note_old_members(n);
    rights_watch_send_news(n);
    send_digest(n);

    /* In a pause the files are the operator's. */
    if (!w->is_looking && !catalog_is_paused(n) && !n->releases_databases &&
        (w->has_arrivals || node_now(n) >= w->round_ms)) {
        begin_round(n);
    }
}
