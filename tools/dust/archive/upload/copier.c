/* A member can have thousands of databases, which cannot all be held at one version. So they are copied one after
 * another while they are written to, and a restore brings each of them to its point with the log from the snapshot's
 * index on. A database that has not changed is not opened: the manifest names the pieces that an earlier snapshot
 * uploaded.
 *
 * Invariants
 *   - A copy has every transaction of its database that began up to the snapshot's index.
 *   - No copy has a transaction after the manifest's first point, and a database that existed at the snapshot's index
 *     is left out only if it was dropped by then.
 *   - The names are those at the snapshot's index. Later ones come from the log.
 *   - One database is open at a time.
 *
 * Failure cases
 *   - A database is dropped meanwhile: it is left out. One that has taken its name comes from the log.
 *   - A database is renamed while it is opened or read, which ends the connection: its copy begins again, with new
 *     pieces. The snapshot fails only if that keeps happening for CATCH_UP_MS.
 *   - This member cannot read a database that has changed: the snapshot fails, and another member takes it.
 *   - A piece of the earlier snapshot is missing, or has the wrong size: that database is uploaded again. After the check
 *     has found damage, each piece is also asked for, because a listing may not show that one cannot be read.
 *   - The target fails: the request is repeated for a minute, or for as long as the snapshot had taken until then. */
#include "tools/dust/archive/upload/copier.h"

#include <poll.h>
#include <stdio.h>

#include "raft/replication/chain.h"
#include "tools/dust/archive/core/inventory.h"
#include "tools/dust/archive/core/pieces.h"
#include "vfs/util/clock.h"

#define CATCH_UP_MS 10000u /* for a database that has just woken up or been renamed */
#define LOOK_MS 10
#define LEAST_WAIT_MS 60000U /* for a target that fails */

static int check_is_running(const struct copier *c, struct err *e)
{
    return atomic_load(&c->d->archiver->stopping) ? err_set(e, DUST_INTERRUPTED, "interrupted") : DUST_OK;
}

static void note_progress(const struct copier *c)
{
    destination_lock(c->d);
    c->d->moved_ms = clock_ms();
    destination_unlock(c->d);
}

/* Has the archiver stopped, or gone on to where this snapshot is of no use? */
static bool is_abandoned(const struct copier *c)
{
    const struct progress *now = &c->d->progress;
    bool yes;

    destination_lock(c->d);
    yes = now->generation.number != c->archive->generation.number || now->tail.chain_start > c->id.index;
    destination_unlock(c->d);
    return yes || atomic_load(&c->d->archiver->stopping);
}

bool copier_tries_again(struct copier *c, int rv, const struct err *e)
{
    uint64_t now_ms = clock_ms(), retry_ms;

    if (rv == DUST_OK && c->failing_ms != 0) {
        destination_note_result(c->d, JOB_SNAPSHOTS, rv, e);
        c->failing_ms = 0;
    }

    /* Before the first piece there is nothing to lose, and the member would keep old pages for nothing. */
    if (rv != DUST_AGAIN || !c->has_uploaded) {
        return false;
    }
    if (c->failing_ms == 0) {
        c->failing_ms = now_ms;
    }
    if (now_ms - c->failing_ms >= LEAST_WAIT_MS && now_ms - c->failing_ms >= c->failing_ms - c->begun_ms) {
        return false;
    }
    retry_ms = destination_note_result(c->d, JOB_SNAPSHOTS, rv, e);
    while (!is_abandoned(c) && !destination_may_retry(c->d, JOB_SNAPSHOTS, retry_ms)) {
        poll(NULL, 0, LOOK_MS);
    }
    return !is_abandoned(c);
}

static int put_piece(struct copier *c, struct name name, struct header *h, const struct buffer *pages, struct err *e)
{
    struct err why;
    int rv = archive_encode(c->archive, name, h, pages, &c->archive->stored, e);

    if (rv != DUST_OK) {
        return rv;
    }
    do {
        rv = target_put(c->archive->target, name.text, &c->archive->stored, PUT_REPLACE, &why);
    } while (copier_tries_again(c, rv, &why));
    if (rv != DUST_OK) {
        return err_set(e, rv, "%s", why.text);
    }
    c->has_uploaded = true;
    return DUST_OK;
}

/* Uploads one database's pages piece by piece from an open read snapshot, and lists the copy in the manifest. */
int copier_add_pinned(struct copier *c, sqlite3 *db, const struct pinned *pinned, const char *name, struct err *e)
{
    const struct node_version *v = &pinned->version;
    struct copy copy = {v->database, "", v->id, v->index, pinned->page_size, pinned->n_pages, c->id, c->pieces};
    struct header h = {.kind = OBJECT_PAGES,
        .member = c->id.member,
        .written_us = c->id.time_us,
        .to = {{.index = v->index, .head = v->id}, v->index, v->time_us, v->time_us},
        .page_size = copy.page_size,
        .n_pages = copy.n_pages};
    uint32_t per_piece = (uint32_t)(OBJECT_BODY_MAX / h.page_size);
    struct buffer pages = {.data = NULL};
    uint32_t tally = 0;
    int rv = buffer_reserve(&pages, OBJECT_BODY_MAX) ? DUST_OK : out_of_memory(e);

    for (uint64_t done = 0; rv == DUST_OK && done < h.n_pages; done += per_piece) {
        uint32_t count = h.n_pages - done < per_piece ? (uint32_t)(h.n_pages - done) : per_piece;
        struct name piece = name_of_piece(c->archive->generation.number, &c->id, c->pieces++);

        pages.len = (size_t)count * h.page_size;
        rv = check_is_running(c, e);
        if (rv == DUST_OK) {
            rv = c->d->archiver->options->api->read_pages(db, (uint32_t)done + 1, count, pages.data, e);
        }
        if (rv == DUST_OK) {
            rv = put_piece(c, piece, &h, &pages, e);
        }
        if (rv == DUST_OK) {
            tally += (uint32_t)c->archive->stored.len;
            note_progress(c);
        }
    }

    /* Both buffers have the size of a piece, which is too much to keep until the next snapshot. */
    buffer_free(&pages);
    buffer_free(&c->archive->stored);
    if (rv == DUST_OK) {
        c->manifest.header.tally += tally;
    }
    snprintf(copy.name, sizeof copy.name, "%s", name);
    return rv == DUST_OK && !manifest_add(&c->manifest, &copy) ? out_of_memory(e) : rv;
}

/* ---- all databases ---- */

struct round {
    struct copier *copier;
    const struct archiver_options *options;
    sqlite3 *member;
    const struct source_list *list;
    struct manifest previous;
    struct inventory inventory;
};

static void raise_first_point(struct copier *c, uint64_t index)
{
    uint64_t *first = &c->manifest.header.from.at.index;

    *first = index > *first ? index : *first;
}

/* Raises the manifest's first point to the member's present index, because what has been seen of its databases so far
 * may be as new as that. */
static int note_present(struct round *r, struct err *e)
{
    struct node_version head;
    int rv = r->options->api->head(r->member, &head, e);

    if (rv == DUST_OK) {
        raise_first_point(r->copier, head.index);
    }
    return rv;
}

/* Gives the manifest's entry for a database that needs no upload: it has no content, or the previous snapshot has this
 * version with all its pieces. */
static bool find_unchanged(struct round *r, const struct source_database *db, struct copy *out)
{
    const struct copy *before = manifest_find(&r->previous, db->id);

    if (vid_none(&db->head)) {
        *out = (struct copy){.database = db->id, .head = chain_seed(&r->copier->archive->generation.cluster, db->id)};
    } else if (before != NULL && vid_equal(&before->head, &db->head) && inventory_claim(&r->inventory, before)) {
        *out = *before;
    } else {
        return false;
    }
    memcpy(out->name, db->name, sizeof out->name);
    return true;
}

/* Makes one attempt to upload a listed database, and to add it to the manifest. *may_pass says whether it has failed in
 * a way that a database does while it wakes up or is renamed. */
static int try_upload(struct round *r, const struct source_database *wanted, bool *may_pass, struct err *e)
{
    struct pinned pinned;
    sqlite3 *db;
    int rv = source_open_listed(r->options, r->member, r->list, wanted, &db, &pinned, e);

    /* DUST_BUSY says that the member is not ready, whereas DUST_AGAIN would count as an outage of the target. */
    if (rv == DUST_AGAIN) {
        *may_pass = !source_is_dropped(r->member, wanted->id);
        return DUST_BUSY;
    }

    /* A rename can fail any step of an open, and the name does not show it, because that may be the old one again. */
    if (rv != DUST_OK) {
        *may_pass = source_is_readable(r->member, wanted->id);
        return rv;
    }
    raise_first_point(r->copier, pinned.version.index);
    rv = copier_add_pinned(r->copier, db, &pinned, wanted->name, e);
    sqlite3_close(db);
    *may_pass = rv == DUST_CLOSED && source_is_readable(r->member, wanted->id);
    return rv;
}

/* Uploads one database, and adds it to the manifest, unless it has been dropped meanwhile. */
static int upload_database(struct round *r, const struct source_database *wanted, struct err *e)
{
    bool may_pass;
    int rv = try_upload(r, wanted, &may_pass, e);
    uint64_t until = clock_ms() + CATCH_UP_MS; /* from now, because the first attempt may have uploaded for long */

    while (may_pass && clock_ms() < until && check_is_running(r->copier, NULL) == DUST_OK) {
        poll(NULL, 0, LOOK_MS);
        rv = try_upload(r, wanted, &may_pass, e);
    }

    /* The snapshot then lacks the database, so it is valid only for points after the drop. */
    if (rv != DUST_OK && source_is_dropped(r->member, wanted->id)) {
        return note_present(r, e);
    }
    if (rv != DUST_OK && e != NULL) {
        err_add(e, " (in the snapshot of %s)", wanted->name);
    }
    return rv;
}

/* Fails if this member cannot read a database that has changed. That is checked before anything is uploaded, so that
 * the other members do not wait for this one. */
static int check_are_readable(struct round *r, struct err *e)
{
    struct copy unused;

    for (const struct source_database *db = r->list->at; db < r->list->at + r->list->n; db++) {
        if (db->is_unreadable && !find_unchanged(r, db, &unused)) {
            return err_set(e, DUST_IO,
                "this member cannot take a snapshot, because it cannot read %s. `dust databases` says why", db->name);
        }
    }
    return DUST_OK;
}

/* Reads the previous snapshot's manifest, and finds out which of its pieces can be used again. */
static int read_previous(struct round *r, const struct snapshot_id *id, struct err *e)
{
    int rv = snapshot_get(r->copier->archive, id, &r->previous, e);

    /* With an empty manifest, every database is uploaded anew. */
    if (is_damage(rv)) {
        manifest_free(&r->previous);
        return DUST_OK;
    }
    if (rv != DUST_OK) {
        return rv;
    }
    rv = inventory_load(r->copier->archive, &r->inventory, e);
    if (rv != DUST_OK) {
        return rv;
    }
    if (r->copier->doubts_pieces) {
        r->previous.header.tally = 0; /* so that no listing vouches for them */
    }
    return inventory_find_damage(r->copier->archive, &r->inventory, &r->previous, e);
}

/* Puts every listed database into the snapshot, uploading only those that have changed since the previous one. */
int copier_add_all(struct copier *c, const struct node_version *start, const struct source_list *list,
    const struct snapshot_id *previous, struct err *e)
{
    struct round r = {.copier = c, .options = c->d->archiver->options, .list = list};
    int rv = source_open(r.options, &r.member, e);

    raise_first_point(c, start->index);
    if (rv == DUST_OK) {
        rv = note_present(&r, e);
    }
    if (rv == DUST_OK && previous != NULL) {
        rv = read_previous(&r, previous, e);
    }
    if (rv == DUST_OK) {
        rv = check_are_readable(&r, e);
    }
    for (size_t i = 0; rv == DUST_OK && i < list->n; i++) {
        struct copy copy;

        if (find_unchanged(&r, &list->at[i], &copy)) {
            c->manifest.header.tally += inventory_tally(&r.inventory, &copy);
            rv = manifest_add(&c->manifest, &copy) ? DUST_OK : out_of_memory(e);
        } else {
            rv = upload_database(&r, &list->at[i], e);
        }
    }
    inventory_free(&r.inventory);
    manifest_free(&r.previous);
    sqlite3_close(r.member);
    return rv;
}
