/* There is one feature so far: SQLite's page size may differ from dust's (vfs/file/layout.c).
 *
 * Each member says in its lease requests that it supports the feature; an older release says nothing. The leader says
 * in its status heartbeats whether all members of the configuration have said so. Each member puts the answer into its
 * page store, where its connections read it, including those of client processes. Nothing is kept on disk.
 *
 * Failure cases:
 * - A member is unreachable and this leader has never heard from it: the answer is no.
 * - The leader or the host process is of an older release: it never says yes.
 * - An older release asks to join a database that uses the feature: the leader refuses.
 * - An older release joins during the very transaction that first uses the feature, or a member is downgraded: that
 *   member logs failed checkpoints and keeps its log until it is upgraded. Nothing is lost. */
#include "raft/membership/features.h"

#include "raft/core/state.h"
#include "vfs/format/mark.h"

static raft_id *find(struct node *n, raft_id id)
{
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        if (n->any_page_size[i] == id) {
            return &n->any_page_size[i];
        }
    }
    return NULL;
}

void features_member_reported(struct node *n, raft_id id, bool any_page_size)
{
    raft_id *place = find(n, id);

    if ((place != NULL) == any_page_size) {
        return;
    }
    for (unsigned i = 0; place == NULL && i < MAX_MEMBERS; i++) {
        if (!node_knows(n, n->any_page_size[i])) {
            place = &n->any_page_size[i];
        }
    }
    if (place != NULL) {
        *place = any_page_size ? id : 0;
    }
    features_update(n);
}

bool features_update(struct node *n)
{
    const struct raft_configuration *c = &n->raft.configuration;
    bool all = true;

    for (unsigned i = 0; all && i < c->n; i++) {
        all = c->servers[i].id == n->self.id || find(n, c->servers[i].id) != NULL;
    }
    if (all != store_any_page_size(n->db->store)) {
        store_set_any_page_size(n->db->store, all);
    }
    return all;
}

bool features_allow_older_member(struct node *n)
{
    struct database *db = n->db;
    uint8_t header[HEADER_SIZE];
    struct snap snap = {0};
    struct err e;
    uint32_t slot;
    bool same_size;

    if (store_slot_take(db->store, &slot, &e) != DUST_OK) {
        return false;
    }
    store_pin(db->store, slot, &snap);
    same_size = store_read(db->store, &snap, 1, 0, sizeof header, header, database_read_base, db) != DUST_OK ||
                header_page_size(header) == db->page_size; /* an unreadable page is the snapshot transfer's concern */
    store_unpin(db->store, &snap);
    store_slot_give(db->store, slot);
    return same_size;
}
