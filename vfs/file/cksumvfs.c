#include "vfs/file/cksumvfs.h"

#include <sqlite3ext.h>
#include <stdlib.h>
#include <string.h>

#include "vfs/util/bytes.h"

#define OFF_RESERVED 20 /* in the header: how many bytes are reserved at the end of each page */
#define CHECKSUM_SIZE 8

/* The checksum is the one that SQLite's WAL format defines, over little-endian words. */
static bool ends_with_checksum(const uint8_t *page, uint32_t size)
{
    const uint8_t *stored = page + size - CHECKSUM_SIZE;
    uint32_t first = 0;
    uint32_t second = 0;

    for (const uint8_t *p = page; p < stored; p += CHECKSUM_SIZE) {
        first += get32(p) + second;
        second += get32(p + 4) + first;
    }
    return first == get32(stored) && second == get32(stored + 4);
}

/* Refuses a file whose pages end with the checksums of SQLite's checksum VFS. dust's header marker would break that of
 * page 1. */
int cksumvfs_check_file(sqlite3_file *file, const char *path, struct err *e)
{
    uint8_t header[HEADER_SIZE];
    uint8_t *page;
    uint32_t size;
    bool found;
    int rc;

    if (file->pMethods->xRead(file, header, sizeof header, 0) != SQLITE_OK || !header_valid(header) ||
        header[OFF_RESERVED] != CHECKSUM_SIZE) {
        return DUST_OK;
    }
    size = header_page_size(header);
    page = malloc(size);
    if (page == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }

    /* The 8 reserved bytes may have another purpose, so test page 1. SQLITE_IOERR_DATA comes from the checksum VFS
     * itself. */
    rc = file->pMethods->xRead(file, page, (int)size, 0);
    found = rc == SQLITE_IOERR_DATA || (rc == SQLITE_OK && ends_with_checksum(page, size));
    free(page);
    if (!found) {
        return DUST_OK;
    }
    return err_set(e, DUST_REFUSED,
        "%s cannot become a member: it uses SQLite's checksum VFS (cksumvfs), which dust does not support. dust keeps "
        "page checksums of its own. Copy the data into a database without checksums (sqlite3 OLD .dump | sqlite3 NEW), "
        "and start the cluster on that",
        path);
}

int cksumvfs_check_connection(struct sqlite_lib *lib, sqlite3 *db, struct err *e)
{
    sqlite3_file *file = NULL;

    if (lib->api->file_control(db, "main", SQLITE_FCNTL_FILE_POINTER, &file) != SQLITE_OK || file == NULL ||
        file->pMethods == NULL) {
        return DUST_OK;
    }
    return cksumvfs_check_file(file, lib->api->db_filename(db, "main"), e);
}

/* Decides whether the checksum VFS is among those below dust's. */
static bool is_below(struct dfile *f)
{
    char *names = NULL;
    bool found = f->real_methods->xFileControl(f->real, SQLITE_FCNTL_VFSNAME, (void *)&names) == SQLITE_OK &&
                 names != NULL && strstr(names, "cksm/") != NULL;

    f->lib->api->free(names);
    return found;
}

/* Decides whether the checksum VFS is above dust's, in which case page 1 arrives with its checksum. `size` is SQLite's
 * page size. */
static bool is_above(struct dfile *f, uint32_t size)
{
    uint8_t *page = calloc(1, size);
    uint32_t part = size < f->db->page_size ? size : f->db->page_size;
    bool found = page != NULL;

    for (uint32_t at = 0; found && at < size; at += part) {
        found = file_read_page(f, at / part + 1, 0, part, page + at) == SQLITE_OK;
    }
    found = found && ends_with_checksum(page, size);
    free(page);
    return found;
}

int cksumvfs_check_commit(struct dfile *f, const uint8_t *parent_header, const uint8_t *header, struct err *e)
{
    if (header[OFF_RESERVED] != CHECKSUM_SIZE || parent_header[OFF_RESERVED] == CHECKSUM_SIZE ||
        !(is_below(f) || is_above(f, header_page_size(header)))) {
        return DUST_OK;
    }
    return err_set(e, DUST_REFUSED,
        "cannot commit: this transaction would turn on SQLite's checksum VFS (cksumvfs), which dust does not support. "
        "dust keeps page checksums of its own. Open the database again, and do not reserve 8 bytes in each page");
}
