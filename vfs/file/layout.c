/* dust stores and replicates a database in pages whose size is fixed when the cluster starts (database.page_size). It
 * is SQLite's page size at that time. SQLite can choose another one later, by PRAGMA page_size on a new database or by
 * a restore. For dust that is an ordinary transaction, which changes some bytes of the file: the log, the page store,
 * the checksums and snapshot transfers go on in dust's pages, so a crash or a join needs no special handling.
 *
 * Invariants:
 * - A version is a whole number of dust's pages. If SQLite's pages are smaller, the last one is padded with zeros.
 *   SQLite ignores the padding, because it takes the size of the database from the header.
 * - dust's page at 1 GiB is normally never stored, because SQLite keeps it for its locks. If SQLite's pages are
 *   smaller, the rest of that page holds data, and it carries a tag that says so (lockpage.h). */
#include "vfs/file/layout.h"

#include <sqlite3ext.h>

#include "vfs/file/cksumvfs.h"
#include "vfs/format/lockpage.h"
#include "vfs/format/new_header.h"

static bool read_header(struct dfile *f, uint8_t *header)
{
    return store_read(f->store, &f->snap, 1, 0, HEADER_SIZE, header, file_read_base, f) == DUST_OK;
}

uint32_t layout_visible_pages(struct dfile *f)
{
    uint8_t header[HEADER_SIZE];

    return f->snap.n_pages == 1 && read_header(f, header) && header_is_placeholder(header) ? 0 : f->snap.n_pages;
}

/* The header in the file's snapshot or, outside a transaction, in the head. */
static bool peek_at_header(struct dfile *f, uint8_t *header)
{
    bool pin = f->snap.seq == 0;
    bool found;

    if (pin && file_pin(f) != SQLITE_OK) {
        return false;
    }
    found = f->snap.n_pages > 0 && read_header(f, header);
    if (pin) {
        store_unpin(f->store, &f->snap);
    }
    return found;
}

bool layout_is_new(struct dfile *f)
{
    uint8_t header[HEADER_SIZE];

    return !peek_at_header(f, header) || header_is_placeholder(header);
}

bool layout_accepts_page_size(struct dfile *f)
{
    uint8_t header[HEADER_SIZE];

    /* The size can change only while the database has no more than its first page. */
    return peek_at_header(f, header) && header_n_pages(header) == 1;
}

void layout_keep_page_size(struct dfile *f)
{
    const sqlite3_api_routines *api = f->lib->api;

    if (f->conn == NULL || f->lock != SQLITE_LOCK_NONE || api->get_autocommit(f->conn) == 0 || !layout_is_new(f)) {
        return;
    }
    if (api->exec(f->conn, "BEGIN IMMEDIATE", NULL, NULL, NULL) == SQLITE_OK &&
        api->exec(f->conn, "COMMIT", NULL, NULL, NULL) != SQLITE_OK) {
        api->exec(f->conn, "ROLLBACK", NULL, NULL, NULL); /* the size still holds for this connection's first write */
    }
}

static int write_bytes(struct dfile *f, const void *bytes, uint32_t n, uint64_t offset, struct err *e)
{
    int rc = file_write(f, bytes, (int)n, (sqlite3_int64)offset);

    return rc == SQLITE_OK ? DUST_OK
                           : err_set(e, rc == SQLITE_FULL ? DUST_FULL : DUST_IO,
                                 "cannot complete page %llu of the transaction (SQLite error %d): roll back and retry",
                                 (unsigned long long)(offset / f->db->page_size) + 1, rc);
}

/* Works out the new version's size in dust's pages at the commit point, and adds the padding and the tag that smaller
 * pages of SQLite's need. */
int layout_finish(struct dfile *f, const uint8_t *parent_header, uint32_t *n_pages, struct err *e)
{
    static const uint8_t zeros[65536];
    uint8_t header[HEADER_SIZE];
    uint32_t own_size = f->db->page_size;
    uint32_t old_size = header_page_size(parent_header);
    uint32_t size;
    uint64_t bytes;
    int rv;

    store_frame_read(f->store, txn_find(&f->txn, 1), 0, header, sizeof header);
    size = header_page_size(header);
    bytes = (uint64_t)header_n_pages(header) * size;
    if (bytes == 0 || bytes / own_size >= UINT32_MAX) {
        return err_set(e, DUST_MISUSE, "cannot commit: the database header has no valid page size or page count");
    }
    *n_pages = (uint32_t)((bytes + own_size - 1) / own_size);
    rv = cksumvfs_check_commit(f, parent_header, header, e);

    /* If the database has shrunk to the middle of one of dust's pages, zero the old bytes after its end. */
    if (rv == DUST_OK && bytes % own_size != 0 && bytes < (uint64_t)header_n_pages(parent_header) * old_size) {
        rv = write_bytes(f, zeros, own_size - (uint32_t)(bytes % own_size), bytes, e);
    }

    /* SQLite's smaller pages put data into dust's lock page. Tag it when the database grows there, or the size
     * changes. */
    if (rv == DUST_OK && size < own_size && *n_pages >= lock_page(own_size) &&
        (f->snap.n_pages < lock_page(own_size) || size != old_size)) {
        rv = write_bytes(f, LOCK_PAGE_TAG, sizeof LOCK_PAGE_TAG, LOCK_BYTE, e);
    }
    return rv;
}
