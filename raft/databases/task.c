#include "raft/databases/task.h"

#include <stdio.h>
#include <sys/file.h>
#include <unistd.h>

#include "raft/core/state.h"
#include "raft/databases/folder_claims.h"
#include "raft/databases/last_stop.h"
#include "raft/databases/replica_parts.h"
#include "raft/databases/rights_watch.h"
#include "raft/health/backup_copy.h"
#include "raft/identity/placement_lock.h"
#include "raft/replication/catalog.h"
#include "vfs/db/overwritten.h"
#include "vfs/ipc/takeover.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/sync_names.h"

static void remove_store(const struct database *db)
{
    char path[PATH_SIZE + 16];

    snprintf(path, sizeof path, "%s/" DATA_PAGES "%s", db->dir, db->named ? "" : ".new");
    unlink(path);
}

void task_abandon(struct task *t)
{
    if (t->db != NULL) {
        if (t->db->store != NULL) { /* otherwise it is the previous host's, which overwritten_check needs again */
            remove_store(t->db);
        }
        database_unhost(t->db);
        t->node->opt.hooks.release(t->db);
        t->db = NULL;
    }
}

/* Opens the file that was placed, and reads its version. DUST_EXISTS: the file is not this database's. */
static int open_file(struct task *t)
{
    struct database *db = t->db;
    uint32_t page_size = t->place.listing.page_size;
    int rv = database_set_page_size(db, page_size) ? overwritten_check(db, &t->e) : DUST_EXISTS;

    if (rv != DUST_OK) {
        return rv;
    }
    rv = database_host(db, &t->e);
    if (rv == DUST_OK) {
        rv = database_open_file(db, &t->content, &t->e);
    }
    if (rv == DUST_CORRUPT) {
        t->place.is_malformed = true;
        return DUST_EXISTS;
    }
    if (rv != DUST_OK) {
        return rv;
    }
    if (t->content.n_pages == 0) {
        t->content.id = catalog_seed(&t->place.cluster, t->place.listing.id);
        return DUST_OK;
    }
    if (!t->content.marked || (!t->place.is_stand_in && backup_copy_is(db, &t->content.id))) {
        return DUST_EXISTS;
    }
    return DUST_OK;
}

/* Opens the page checksums, unless they are of another version than a file that may be a copy. */
static int open_sums(struct task *t)
{
    struct vid summed;
    bool has_sums = sums_stored_version(t->db->dir, &summed);
    bool may_be_copy = t->content.n_pages != 0 && !t->place.is_stand_in && !vid_equal(&t->trusted, &t->content.id);

    t->is_own = vid_equal(has_sums ? &summed : &t->place.label.imported, &t->content.id);

    /* Leave them untouched as evidence. The event loop asks the log which of the two versions is the later one. */
    if (has_sums && !t->is_own && may_be_copy) {
        t->written = summed;
        return DUST_OK;
    }
    return database_sums_open(t->db, &t->content.id, t->content.n_pages, &t->e);
}

/* Flushes the directory of the database's file. The journal of a checkpoint may be gone without that being durable. It
 * would undo what is reported as saved, and leave the file older than its checksums. */
static int flush_directory(struct task *t)
{
    return placement_flush_parent(t->place.path, &t->e);
}

/* Runs a step of placement.h under the placement lock. `dust run --files` may be writing a file out at the same
 * path. */
static int place_under_lock(struct task *t, int (*place)(struct placement *p, struct err *e))
{
    int lock = placement_lock(t->place.first->path, LOCK_SH);
    int rv = place(&t->place, &t->e);

    placement_unlock(lock);
    return rv;
}

/* Makes one attempt to find or create the database's files, and to open them. After a failure nothing is left open. */
static int open_once(struct task *t)
{
    const struct database_hooks *hooks = &t->node->opt.hooks;
    int rv = folder_claims_take(t->node, t->place.listing.name, &t->e);

    if (rv == DUST_OK) {
        rv = place_under_lock(t, placement_open);
    }
    if (rv == DUST_OK) {
        rights_watch_settle(t->node, &t->place, false);
        rv = hooks->acquire(hooks->ctx, t->place.path, t->place.listing.id, &t->db, &t->e);
    }
    if (rv == DUST_OK) {
        int loan = ownership_lend_write(t->place.path); /* a program may make its backups read-only */

        rv = open_file(t);
        ownership_end_loan(loan);
    }

    /* The file's version is about to count as saved, so it has to be durable. */
    if (rv == DUST_OK && t->content.n_pages != 0 && !vid_equal(&t->content.id, &t->place.saved)) {
        rv = flush_directory(t);
    }
    if (rv == DUST_OK) {
        rv = open_sums(t);
    }
    if (rv != DUST_OK) {
        task_abandon(t);
    }
    return rv;
}

/* Could the file in the stand-in's way be one that `dust run --files` has written? That has its socket here, and the
 * file has no label. */
static bool may_be_stored_file(const struct placement *p)
{
    char socket[DATA_PATH_SIZE];

    data_file(socket, sizeof socket, p->first->path, FLUSH_SOCKET, 0U);
    return access(socket, F_OK) == 0 && access(DATA_FILE(p->own_path, DATA_LABEL), F_OK) != 0;
}

/* Opens a sleeping database's files in the thread pool, and falls back on a stand-in if another file has its path. */
void task_open(struct task *t)
{
    t->written = (struct vid){{0}};
    t->stopped = last_stop_version(t->place.first->path, t->place.listing.id);
    t->rv = open_once(t);

    /* The file at the database's own path is another one. Try again, without using that file. */
    if (t->rv == DUST_EXISTS && !t->place.is_stand_in) {
        t->place.avoids_own_path = true;
        t->rv = open_once(t);
    }
    t->awaits_hand_over = t->place.is_stand_in && may_be_stored_file(&t->place);

    /* Find out which version the lost file had, so that open_done can tell whether the log is still needed for it. */
    if (t->rv == DUST_REPLACED) {
        (void)sums_stored_version(DATA_DIR(t->place.path), &t->written);
        t->written = vid_equal(&t->stopped, &t->place.listing.head) ? t->stopped : t->written;
    }
    if (t->rv == DUST_EXISTS) {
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

/* Closes a database in the thread pool, after a last checkpoint, and removes its files if they are to go. */
void task_close(struct task *t)
{
    struct replica *r = t->replica;
    struct head_info head;

    t->rv = DUST_OK;
    if (r != NULL) {
        t->node->opt.hooks.revoke(r->db);

        /* A file that has been replaced is not the database any more, and must not be written to. */
        t->rv = r->is_replaced ? err_set(&t->e, DUST_MOVED, "%s was replaced", r->db->path)
                               : database_checkpoint(r->db, NULL, &t->e);
        store_base(r->db->store, &t->base);
        store_agreed(r->db->store, &head);
        t->is_complete = head.seq == t->base.seq;
        remove_store(r->db);

        /* A revoked replica may still have connections, so the cache frees it later. */
        if (!r->is_revoked) {
            task_release(r);
            t->replica = NULL;
        }
    }

    /* The database is starting over, and the next import takes over what is at its path (start_over.c). */
    if (t->keeps_files) {
        return;
    }
    if (t->removes && folder_claims_take(t->node, t->place.listing.name, NULL) == DUST_REFUSED) {
        t->rv = DUST_OK; /* the files are another member's */
    } else if (t->removes && (t->rv == DUST_OK || !t->keeps_name)) {
        /* A dropped database is set aside even after a failed checkpoint. One that keeps its name has to be
         * complete. */
        t->rv = placement_remove(&t->place, t->keeps_name, &t->e);
    }
}

static void warn_of_left_files(const struct task *t, const char *former)
{
    if (t->place.has_left_files) {
        report_warning(&t->node->db->report,
            "%s was renamed to %s, but its old files cannot be removed. They are no longer updated: delete them",
            former, t->place.listing.name);
    }
}

void task_move(struct task *t)
{
    t->rv = t->is_parked ? folder_claims_take(t->node, t->place.listing.name, &t->e) : DUST_OK;
    if (t->rv == DUST_OK && t->is_parked) {
        t->rv = place_under_lock(t, placement_arrive);
    }

    /* The files may be at any of the former names, except in a directory that is another member's. */
    for (unsigned i = 0; i < t->n_formers && t->rv == DUST_OK; i++) {
        if (folder_claims_take(t->node, t->formers[i], NULL) != DUST_REFUSED) {
            t->rv = placement_park(&t->place, t->formers[i], &t->e);
            warn_of_left_files(t, t->formers[i]);
        }
    }
}
