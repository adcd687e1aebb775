#include "tools/dust/changes/rows/btree.h"

#include <sqlite3.h>
#include <stdlib.h>

#include "tools/dust/archive/util/buffer.h"
#include "vfs/util/bytes.h"

enum page_type { INDEX_INTERIOR = 2, TABLE_INTERIOR = 5, INDEX_LEAF = 10, TABLE_LEAF = 13 };

#define USABLE_SIZE_MIN 480u
#define CELL_SIZE_MIN 4u
#define LEAF_HEADER_SIZE 8
#define INTERIOR_HEADER_SIZE 12

/* Offsets in the file's header, and in that of a page. */
enum { AT_PAGE_SIZE = 16, AT_RESERVED_SIZE = 20, AT_ENCODING = 56, AT_USER_VERSION = 60, AT_APPLICATION_ID = 68 };
enum { AT_CELL_COUNT = 3, AT_RIGHT_CHILD = 8 };

/* Reads and checks the header of one version of a database. An empty file is valid, and has no pages. */
int db_file_open(struct db_file *f, const struct db_version *version, struct err *e)
{
    static const char magic[] = "SQLite format 3";
    uint8_t header[DB_FILE_HEADER_SIZE] = {0};
    uint32_t size, encoding;
    int rv = version->size >= sizeof header ? version->read(version->user, 0, header, sizeof header, e) : DUST_OK;

    *f = (struct db_file){.version = version, .encoding = SQLITE_UTF8};
    if (rv != DUST_OK || version->size == 0) {
        return rv;
    }

    /* A page size of 65536 does not fit into the field, so the file has 1 for it. */
    size = get_be16(header + AT_PAGE_SIZE) == 1 ? 65536 : get_be16(header + AT_PAGE_SIZE);
    encoding = get_be32(header + AT_ENCODING);
    if (memcmp(header, magic, sizeof magic) != 0 || (size & (size - 1)) != 0 ||
        size < USABLE_SIZE_MIN + header[AT_RESERVED_SIZE] || encoding > SQLITE_UTF16BE || version->size < size ||
        version->size / size >= UINT32_MAX) {
        return damaged_page(1, e);
    }
    f->page_size = size;
    f->usable_size = size - header[AT_RESERVED_SIZE];
    f->n_pages = (uint32_t)(version->size / size);
    f->encoding = encoding != 0 ? (int)encoding : SQLITE_UTF8;
    f->user_version = (int32_t)get_be32(header + AT_USER_VERSION);
    f->application_id = (int32_t)get_be32(header + AT_APPLICATION_ID);
    return DUST_OK;
}

static bool has_page(const struct db_file *f, uint32_t page)
{
    return page != 0 && page <= f->n_pages;
}

int db_file_read(const struct db_file *f, uint32_t page, uint32_t offset, void *out, size_t len, struct err *e)
{
    if (!has_page(f, page)) {
        return damaged_page(page, e);
    }
    return f->version->read(f->version->user, (uint64_t)(page - 1) * f->page_size + offset, out, len, e);
}

void btree_page_free(struct btree_page *p)
{
    free(p->data);
    *p = (struct btree_page){.data = NULL};
}

/* Reads a b-tree page into the buffer of `p`, and checks its header. */
int btree_page_load(struct btree_page *p, const struct db_file *f, uint32_t number, bool has_rowids, struct err *e)
{
    int rv;

    if (!has_page(f, number)) {
        return damaged_page(number, e);
    }
    if (p->size != f->usable_size) {
        btree_page_free(p);
        p->data = malloc(f->usable_size);
        if (p->data == NULL) {
            return out_of_memory(e);
        }
        p->size = f->usable_size;
    }

    /* The buffer counts as holding no page until the new one has been read and checked. */
    p->number = 0;
    rv = db_file_read(f, number, 0, p->data, p->size, e);
    if (rv != DUST_OK) {
        return rv;
    }
    p->file = f;
    p->has_rowids = has_rowids;
    p->header = p->data + (number == 1 ? DB_FILE_HEADER_SIZE : 0);
    p->is_leaf = p->header[0] == (has_rowids ? TABLE_LEAF : INDEX_LEAF);
    p->n_cells = get_be16(p->header + AT_CELL_COUNT);
    p->cell_offsets = p->header + (p->is_leaf ? LEAF_HEADER_SIZE : INTERIOR_HEADER_SIZE);

    /* The page must be of the tree's kind, and have room for each cell and its 2-byte offset. */
    if ((!p->is_leaf && p->header[0] != (has_rowids ? TABLE_INTERIOR : INDEX_INTERIOR)) ||
        p->n_cells > (size_t)(p->data + p->size - p->cell_offsets) / (2 + CELL_SIZE_MIN)) {
        return damaged_page(number, e);
    }
    p->number = number;
    return DUST_OK;
}

/* Returns the start of cell `i`, or NULL if that does not lie in the page. */
static const uint8_t *cell_start(const struct btree_page *p, unsigned i)
{
    unsigned offset = get_be16(p->cell_offsets + 2 * (size_t)i);

    return offset <= p->size - CELL_SIZE_MIN ? p->data + offset : NULL;
}

int btree_page_child(const struct btree_page *p, unsigned i, uint32_t *child, struct err *e)
{
    /* The rightmost child is in the page's header. Each of the others begins a cell. */
    const uint8_t *at = i == p->n_cells ? p->header + AT_RIGHT_CHILD : cell_start(p, i);

    *child = at != NULL ? get_be32(at) : 0;
    return *child > 1 && *child <= p->file->n_pages ? DUST_OK : damaged_page(p->number, e);
}

/* Returns how many bytes of a record are stored in its page, by the formulas of SQLite's file format. */
static uint32_t local_size(const struct btree_page *p, uint32_t size)
{
    uint32_t most = p->has_rowids ? p->size - 35 : (p->size - 12) * 64 / 255 - 23, least, filling;

    if (size <= most) {
        return size;
    }
    least = (p->size - 12) * 32 / 255 - 23;
    filling = least + (size - least) % (p->size - 4);
    return filling <= most ? filling : least;
}

/* Parses cell `i` of a page: its rowid, the part of its record that is on the page, and its first overflow page. */
int btree_page_cell(const struct btree_page *p, unsigned i, struct btree_cell *out, struct err *e)
{
    const uint8_t *at = i < p->n_cells ? cell_start(p, i) : NULL, *end = p->data + p->size;
    uint64_t size = 0, rowid = 0;
    size_t n = 0;

    /* A cell has the child's number if the page is interior, the record's size, and the rowid if the tree has
     * rowids. */
    if (at != NULL) {
        at += p->is_leaf ? 0 : 4;
        n = varint_get(at, end, &size);
    }
    if (n != 0 && p->has_rowids) {
        at += n;
        n = varint_get(at, end, &rowid);
    }
    if (n == 0 || size > INT32_MAX) {
        return damaged_page(p->number, e);
    }
    at += n;
    *out = (struct btree_cell){
        p->file, p->number, i, (int64_t)rowid, at, (uint32_t)size, local_size(p, (uint32_t)size), 0};

    /* The local part must fit into the page, with the number of the first overflow page if the record goes on. */
    if (out->local_size + (out->local_size < size ? 4 : 0) > (size_t)(end - at)) {
        return damaged_page(p->number, e);
    }
    if (out->local_size < size) {
        out->overflow = get_be32(at + out->local_size);
        return has_page(p->file, out->overflow) ? DUST_OK : damaged_page(p->number, e);
    }
    return DUST_OK;
}

/* Counts how many cells in a row are the same on two leaves, by comparing their bytes without decoding them. */
unsigned btree_count_equal_cells(const struct btree_page *a, unsigned i, const struct btree_page *b, unsigned j)
{
    const uint8_t *a_end = a->data + a->size, *b_end = b->data + b->size;
    unsigned n = 0;

    for (; i + n < a->n_cells && j + n < b->n_cells; n++) {
        const uint8_t *p = cell_start(a, i + n), *q = cell_start(b, j + n);
        uint64_t rowid;
        size_t len = p != NULL && q != NULL && p[0] < 0x80 ? varint_get(p + 1, a_end, &rowid) : 0;

        /* A size below 128 takes one byte, so the cell is that byte, the rowid and the record. */
        len += len != 0 ? 1u + p[0] : 0;
        if (len == 0 || len > (size_t)(a_end - p) || len > (size_t)(b_end - q) || memcmp(p, q, len) != 0) {
            break;
        }
    }
    return n;
}

int overflow_next(const struct db_file *f, uint32_t page, uint32_t *next, struct err *e)
{
    uint8_t bytes[4];
    int rv = db_file_read(f, page, 0, bytes, sizeof bytes, e);

    if (rv != DUST_OK) {
        return rv;
    }
    *next = get_be32(bytes);
    return has_page(f, *next) ? DUST_OK : damaged_page(page, e);
}

/* Reads a range of a record that lies beyond its local part, from the chain of overflow pages. */
static int read_overflow(struct payload *p, uint32_t offset, uint8_t *out, uint32_t len, struct err *e)
{
    const struct db_file *f = p->cell.file;
    uint32_t room = f->usable_size - 4, page;
    int rv = DUST_OK;

    /* The chain leads only forwards. Go on from where the last read began, unless this one begins earlier. */
    if (p->page == 0 || offset < p->page_offset) {
        p->page = p->cell.overflow;
        p->page_offset = p->cell.local_size;
    }
    for (; rv == DUST_OK && offset - p->page_offset >= room; p->page_offset += room) {
        rv = overflow_next(f, p->page, &p->page, e);
    }

    /* Each page begins with the 4-byte number of the next, which is no part of the record. */
    page = p->page;
    for (uint32_t skip = offset - p->page_offset; rv == DUST_OK && len != 0; skip = 0) {
        uint32_t n = len < room - skip ? len : room - skip;

        rv = db_file_read(f, page, 4 + skip, out, n, e);
        out += n;
        len -= n;
        if (rv == DUST_OK && len != 0) {
            rv = overflow_next(f, page, &page, e);
        }
    }
    return rv;
}

int payload_read(struct payload *p, uint32_t offset, uint8_t *out, uint32_t len, struct err *e)
{
    uint32_t n = offset < p->cell.local_size ? p->cell.local_size - offset : 0;

    n = n < len ? n : len;
    if (n != 0) {
        memcpy(out, p->cell.local + offset, n);
    }
    return n < len ? read_overflow(p, offset + n, out + n, len - n, e) : DUST_OK;
}
