#include "raft/databases/task.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "raft/core/state.h"
#include "raft/databases/folder_claims.h"
#include "raft/databases/replica_parts.h"
#include "raft/replication/catalog.h"
#include "raft/util/smallfile.h"
#include "vfs/ipc/takeover.h"
#include "vfs/util/data_dir.h"
#include "vfs/util/patterns.h"

static void remove_store(const struct database *db)
{
    char path[PATH_SIZE + 16];

    snprintf(path, sizeof path, "%s/" DATA_PAGES "%s", db->dir, db->named ? "" : ".new");
    unlink(path);
}

void task_abandon(struct task *t)
{
    if (t->db != NULL) {
        remove_store(t->db);
        database_unhost(t->db);
        t->node->opt.hooks.release(t->db);
        t->db = NULL;
    }
}

/* DUST_REPLACED: the file is not this database's. */
static int open_file(struct task *t)
{
    struct database *db = t->db;
    uint32_t page_size = t->place.listing.page_size;
    struct vid summed;
    int rv = database_set_page_size(db, page_size) ? database_host(db, &t->e) : DUST_REPLACED;

    rv = rv == DUST_OK ? database_open_file(db, &t->content, &t->e) : rv;
    if (rv == DUST_CORRUPT || (rv == DUST_OK && t->content.n_pages != 0 && !t->content.marked)) {
        return DUST_REPLACED;
    }
    if (rv != DUST_OK) {
        return rv;
    }
    if (t->content.n_pages == 0) {
        t->content.id = catalog_seed(&t->place.cluster, t->place.listing.id);
    }
    t->is_own = vid_equal(&t->place.label.imported, &t->content.id) ||
                (sums_stored_version(db->dir, &summed) && vid_equal(&summed, &t->content.id));
    return database_sums_open(db, &t->content.id, t->content.n_pages, &t->e);
}

/* The journal of a checkpoint may be gone without that being durable. It would undo what is reported as saved. */
static int flush_directory(struct task *t)
{
    char dir[PATH_SIZE + 32];

    snprintf(dir, sizeof dir, "%.*s", (int)(patterns_file_name(t->place.path) - t->place.path), t->place.path);
    dir[strlen(dir) > 1 ? strlen(dir) - 1 : 1] = '\0';
    return folder_flush(dir, &t->e);
}

static int open_once(struct task *t)
{
    const struct database_hooks *hooks = &t->node->opt.hooks;
    int rv = folder_claims_take(t->node, t->place.listing.name, &t->e);

    rv = rv == DUST_OK ? placement_open(&t->place, &t->e) : rv;
    rv = rv == DUST_OK ? hooks->acquire(hooks->ctx, t->place.path, t->place.listing.id, &t->db, &t->e) : rv;
    rv = rv == DUST_OK ? open_file(t) : rv;
    if (rv == DUST_OK && t->content.n_pages != 0 && !vid_equal(&t->content.id, &t->place.saved)) {
        rv = flush_directory(t);
    }
    if (rv != DUST_OK) {
        task_abandon(t);
    }
    return rv;
}

void task_open(struct task *t)
{
    t->rv = open_once(t);
    if (t->rv == DUST_REPLACED && !t->place.is_stand_in) {
        t->place.avoids_own_path = true;
        t->rv = open_once(t);
    }
    if (t->rv == DUST_REPLACED) {
        t->rv = err_set(&t->e, DUST_CORRUPT, "%s is corrupt: delete it, and it is fetched again", t->place.path);
    }
}

void task_release(struct replica *r)
{
    void (*release)(struct database *) = r->node->opt.hooks.release;
    struct database *db = r->db;

    db->rep = (struct replicator){0};
    replica_destroy(r);
    release(db);
}

void task_close(struct task *t)
{
    struct replica *r = t->replica;
    struct head_info head;

    t->rv = DUST_OK;
    if (r != NULL) {
        t->node->opt.hooks.revoke(r->db);
        t->rv = database_checkpoint(r->db, NULL, &t->e);
        store_base(r->db->store, &t->base);
        store_agreed(r->db->store, &head);
        t->is_complete = head.seq == t->base.seq;
        remove_store(r->db);
        if (!r->is_revoked) {
            task_release(r);
            t->replica = NULL;
        }
    }
    if (t->removes && folder_claims_take(t->node, t->place.listing.name, NULL) == DUST_REFUSED) {
        t->rv = DUST_OK; /* the files are another member's */
    } else if (t->removes && (t->rv == DUST_OK || !t->keeps_name)) {
        t->rv = placement_remove(&t->place, t->keeps_name, &t->e);
    }
}

void task_move(struct task *t)
{
    t->rv = t->is_parked ? folder_claims_take(t->node, t->place.listing.name, &t->e) : DUST_OK;
    if (t->rv == DUST_OK && t->is_parked) {
        t->rv = placement_arrive(&t->place, &t->e);
    }
    for (unsigned i = 0; i < t->n_formers && t->rv == DUST_OK; i++) {
        if (folder_claims_take(t->node, t->formers[i], NULL) != DUST_REFUSED) {
            t->rv = placement_park(&t->place, t->formers[i], &t->e);
        }
    }
}
