#include "vfs/db/assembly.h"

#include <stdlib.h>
#include <string.h>

#include "vfs/store/commit_time.h"

int assembly_begin(struct assembly *a, struct database *db, const struct snap *snap, const struct entry *part0,
    struct err *e)
{
    int rv = entry_check_begin(&a->check, part0, e);

    if (rv == DUST_OK) {
        commit_time_note(db->store, part0->time_us);
        a->db = db;
        a->snap = *snap;
        a->n_pages = part0->n_pages_after;
        a->begun = true;
        txn_begin(&a->txn, db->store, snap->n_pages);
    }
    return rv;
}

static int old_page(struct assembly *a, uint32_t pgno, uint8_t *page, struct err *e)
{
    struct database *db = a->db;
    int rv;

    if (pgno > a->snap.n_pages) {
        memset(page, 0, db->page_size);
        return DUST_OK;
    }
    rv = store_read(db->store, &a->snap, pgno, 0, db->page_size, page, database_read_base, db);
    if (damage_in(rv) != NULL) {
        database_found_damage(db, pgno, damage_in(rv));
        a->unreadable = rv == -SQLITE_IOERR_CORRUPTFS;
        return err_set(e, DUST_AGAIN, "page %u of the database %s", pgno,
            a->unreadable ? "cannot be read" : "is corrupt");
    }
    if (rv == DUST_VOID) { /* the version was speculative, and another one took its place meanwhile */
        return err_set(e, rv,
            "the transaction was aborted because another one was committed first: roll back and retry");
    }
    return rv == DUST_OK ? rv : err_set(e, DUST_IO, "cannot read page %u of the database", pgno);
}

static int add_records(struct assembly *a, const struct entry *part, uint8_t *page, struct err *e)
{
    uint32_t size = a->db->page_size;
    struct entry_record r;
    int rv = entry_check_add(&a->check, part, e);

    for (bool more = rv == DUST_OK && entry_first(part, &r); more && rv == DUST_OK; more = entry_next(part, &r)) {
        uint32_t node;
        bool fresh;

        rv = r.kind == ENTRY_DELTA ? old_page(a, r.pgno, page, e) : DUST_OK; /* the other kinds replace all of it */
        if (rv != DUST_OK) {
            return rv;
        }
        rv = entry_record_apply(&r, size, page);
        if (rv != DUST_OK) {
            return err_set(e, rv, "the delta for page %u is malformed", r.pgno);
        }
        rv = txn_frame(&a->txn, r.pgno, &node, &fresh, e);
        if (rv == DUST_OK) {
            store_frame_write(a->db->store, node, 0, page, size);
        }
    }
    return rv;
}

int assembly_add(struct assembly *a, const struct entry *part, struct err *e)
{
    uint8_t *page = malloc(a->db->page_size);
    int rv = page != NULL ? add_records(a, part, page, e) : err_set(e, DUST_NOMEM, "out of memory");

    free(page);
    return rv;
}

int assembly_end(struct assembly *a, uint32_t **nodes, uint32_t *n, struct err *e)
{
    struct txn_page *pages;
    int rv = entry_check_end(&a->check, e);

    if (rv == DUST_OK) {
        rv = txn_fill(&a->txn, a->snap.n_pages + 1, a->n_pages, a->db->page_size, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    *n = a->txn.n;
    pages = txn_sorted(&a->txn);
    *nodes = malloc((*n + 1) * sizeof **nodes);
    if (pages == NULL || *nodes == NULL) {
        free(*nodes);
        *nodes = NULL;
        rv = err_set(e, DUST_NOMEM, "out of memory");
    }
    for (uint32_t i = 0; rv == DUST_OK && i < *n; i++) {
        (*nodes)[i] = pages[i].node;
    }
    free(pages);
    return rv;
}

void assembly_taken(struct assembly *a)
{
    txn_disown(&a->txn);
}

int assembly_stage(struct assembly *a, const struct vid *id, const struct vid *parent, void *owner,
    struct version *v, struct err *e)
{
    uint32_t *nodes = NULL, n = 0;
    int rv = assembly_end(a, &nodes, &n, e);

    rv = rv == DUST_OK ? store_stage(a->db->store, id, parent, a->n_pages, nodes, n, owner, v, e) : rv;
    if (rv == DUST_OK) {
        assembly_taken(a);
    }
    free(nodes);
    return rv;
}

void assembly_drop(struct assembly *a)
{
    if (a->begun) {
        txn_reset(&a->txn);
        entry_check_drop(&a->check);
        if (a->snap.seq != 0) {
            store_unpin(a->db->store, &a->snap);
        }
        a->begun = false;
    }
}
