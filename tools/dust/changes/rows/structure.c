/* The format is described at https://www.sqlite.org/fileformat2.html. */
#include "tools/dust/changes/rows/structure.h"

#include <stdlib.h>
#include <string.h>

#include "tools/dust/changes/rows/btree.h"
#include "tools/dust/changes/rows/record.h"
#include "vfs/format/lockpage.h"
#include "vfs/util/bytes.h"

#define RECORD_HEADER_MAX 98307U /* as in SQLite */
#define ROOT_FIELD 3             /* of sqlite_schema */
#define ROWID_PAGE_FLAG 1

/* Offsets in the file's header, and in that of a page. */
enum { AT_READ_VERSION = 19, AT_FRACTIONS = 21, AT_FREE_LIST = 32, AT_FREE_COUNT = 36, AT_SCHEMA_FORMAT = 44 };
enum { AT_LARGEST_ROOT = 52, AT_INCREMENTAL = 64 };
enum { AT_FREE_BLOCK = 1, AT_CONTENT = 5, AT_FRAGMENTS = 7 };

/* As the pointer map names them. */
enum page_use { USE_ROOT = 1, USE_FREE, USE_FIRST_OVERFLOW, USE_LATER_OVERFLOW, USE_CHILD };

struct check {
    struct db_file file;
    bool has_map;
    uint32_t largest_root;
    uint8_t *used; /* a bit for each page */
    uint8_t scratch[RECORD_HEADER_MAX];
    struct err *e;
};

struct tree {
    bool is_schema, has_rowids, has_key;
    int64_t last_key;
    unsigned leaf_depth; /* 0 until the first leaf */
};

static int check_tree(struct check *c, uint64_t root, const struct btree_cell *definition);

/* The page of the pointer map that describes this page, or that is this page. */
static uint32_t map_page_of(const struct check *c, uint32_t page)
{
    uint32_t span = c->file.usable_size / 5 + 1, map = (page - 2) / span * span + 2;

    return map + (map == lock_page(c->file.page_size));
}

static bool is_accounted_for(const struct check *c, uint32_t page)
{
    return (c->used[page / 8] >> page % 8 & 1) != 0 || page == lock_page(c->file.page_size) ||
           (c->has_map && page > 1 && page == map_page_of(c, page));
}

/* Notes the one use of a page, and compares it with the pointer map. */
static int claim(struct check *c, uint32_t page, enum page_use use, uint32_t parent)
{
    uint8_t entry[5];
    int rv;

    if (page == 0 || page > c->file.n_pages || is_accounted_for(c, page)) {
        return damaged_page(parent != 0 ? parent : page, c->e);
    }
    c->used[page / 8] |= (uint8_t)(1U << page % 8);
    if (!c->has_map || page == 1) {
        return DUST_OK;
    }
    rv = db_file_read(&c->file, map_page_of(c, page), 5 * (page - map_page_of(c, page) - 1), entry, sizeof entry, c->e);
    return rv != DUST_OK || (entry[0] == use && get_be32(entry + 1) == parent) ? rv : damaged_page(page, c->e);
}

static int check_free_list(struct check *c, uint32_t trunk, uint32_t n_expected)
{
    uint32_t n_found = 0;
    int rv = DUST_OK;

    for (; rv == DUST_OK && trunk != 0; trunk = get_be32(c->scratch)) {
        uint32_t n_leaves;

        rv = claim(c, trunk, USE_FREE, 0);
        if (rv == DUST_OK) {
            rv = db_file_read(&c->file, trunk, 0, c->scratch, c->file.usable_size, c->e);
        }
        n_leaves = get_be32(c->scratch + 4);
        if (rv == DUST_OK && n_leaves > c->file.usable_size / 4 - 2) {
            rv = damaged_page(trunk, c->e);
        }
        for (size_t i = 0; rv == DUST_OK && i < n_leaves; i++) {
            rv = claim(c, get_be32(c->scratch + 8 + 4 * i), USE_FREE, 0);
        }
        n_found += 1 + n_leaves;
    }
    return rv != DUST_OK || n_found == n_expected ? rv : damaged_page(1, c->e);
}

static int check_overflow(struct check *c, const struct btree_cell *cell)
{
    uint32_t page = cell->overflow, parent = cell->page;
    int rv = DUST_OK;

    for (uint32_t i = 0; rv == DUST_OK && i < btree_cell_overflow_pages(cell); i++) {
        rv = claim(c, page, i == 0 ? USE_FIRST_OVERFLOW : USE_LATER_OVERFLOW, parent);
        if (rv == DUST_OK) {
            rv = db_file_read(&c->file, page, 0, c->scratch, 4, c->e);
        }
        parent = page;
        page = get_be32(c->scratch);
    }
    return rv != DUST_OK || page == 0 ? rv : damaged_page(parent, c->e);
}

/* Checks that the fields which a record's header lists fill it exactly. Unless `root` is NULL, it gets the row's root page. */
static int check_record(struct check *c, const struct btree_cell *cell, uint64_t *root)
{
    struct payload payload = {.cell = *cell};
    uint64_t header_size = 0, end, type;
    size_t at = varint_get(cell->local, cell->local + cell->local_size, &header_size);
    uint8_t number[8] = {0};
    int rv;

    if (at == 0 || header_size < at || header_size > cell->size || header_size > RECORD_HEADER_MAX) {
        return damaged_page(cell->page, c->e);
    }
    rv = payload_read(&payload, 0, c->scratch, (uint32_t)header_size, c->e);
    end = header_size;
    for (size_t field = 0, n; rv == DUST_OK && at < header_size; field++, at += n) {
        n = varint_get(c->scratch + at, c->scratch + header_size, &type);
        if (n == 0 || record_field_size(type) > cell->size - end) {
            return damaged_page(cell->page, c->e);
        }
        if (root != NULL && field == ROOT_FIELD && record_field_size(type) <= sizeof number) {
            uint32_t size = (uint32_t)record_field_size(type);

            rv = payload_read(&payload, (uint32_t)end, number + sizeof number - size, size, c->e);
            *root = (uint64_t)get_be32(number) << 32 | get_be32(number + 4);
        }
        end += record_field_size(type);
    }
    return rv != DUST_OK || end == cell->size ? rv : damaged_page(cell->page, c->e);
}

/* Parses a cell of any kind, and returns where it ends in its page; or 0. One in a table's interior page has only a rowid. */
static size_t parse_cell(struct check *c, const struct btree_page *p, unsigned i, struct btree_cell *cell)
{
    size_t start = get_be16(p->cell_offsets + 2 * (size_t)i), n;
    uint64_t rowid = 0;

    if (!p->is_leaf && p->has_rowids) {
        n = start + 4 < p->size ? varint_get(p->data + start + 4, p->data + p->size, &rowid) : 0;
        *cell = (struct btree_cell){.rowid = (int64_t)rowid};
        return n != 0 ? start + 4 + n : 0;
    }
    if (btree_page_cell(p, i, cell, c->e) != DUST_OK) {
        return 0;
    }
    n = (size_t)(cell->local - p->data) + cell->local_size + (cell->overflow != 0 ? 4 : 0);
    return n > start + 4 ? n : start + 4;
}

/* Marks a part of the page's content area in the scratch buffer, unless it is taken. */
static bool occupy(struct check *c, size_t start, size_t end, size_t *n_unused)
{
    if (end < start + 4 || end > c->file.usable_size || memchr(c->scratch + start, 1, end - start) != NULL) {
        return false;
    }
    memset(c->scratch + start, 1, end - start);
    *n_unused -= end - start;
    return true;
}

/* Do the cells and the free blocks fill the content area without overlap, but for the fragments that the header counts? */
static bool has_sound_layout(struct check *c, const struct btree_page *p)
{
    size_t content = get_be16(p->header + AT_CONTENT) != 0 ? get_be16(p->header + AT_CONTENT) : 65536;
    size_t n_unused = p->size - content, end = 0;
    struct btree_cell cell;

    if (content > p->size || content < (size_t)(p->cell_offsets - p->data) + 2 * (size_t)p->n_cells) {
        return false;
    }
    memset(c->scratch, 1, content);
    memset(c->scratch + content, 0, n_unused);
    for (unsigned i = 0; i < p->n_cells; i++) {
        if (!occupy(c, get_be16(p->cell_offsets + 2 * (size_t)i), parse_cell(c, p, i, &cell), &n_unused)) {
            return false;
        }
    }

    /* Free blocks ascend, and those that are closer than 4 bytes have been merged. */
    for (size_t at = get_be16(p->header + AT_FREE_BLOCK); at != 0; at = get_be16(p->data + at)) {
        if (at < end + 4 || at + 4 > p->size) {
            return false;
        }
        end = at + get_be16(p->data + at + 2);
        if (!occupy(c, at, end, &n_unused)) {
            return false;
        }
    }
    return n_unused == p->header[AT_FRAGMENTS];
}

/* Checks a cell's place in the order, its record, and the tree that a row of the schema names. */
static int check_cell(struct check *c, struct tree *t, const struct btree_page *p, unsigned i)
{
    struct btree_cell cell = {.rowid = 0};
    uint64_t root = 0;
    int rv;

    parse_cell(c, p, i, &cell);

    /* An interior cell may repeat the largest rowid of its child. */
    if (p->has_rowids && t->has_key && (cell.rowid < t->last_key || (p->is_leaf && cell.rowid == t->last_key))) {
        return damaged_page(p->number, c->e);
    }
    t->has_key = true;
    t->last_key = cell.rowid;
    if (cell.file == NULL) {
        return DUST_OK;
    }
    rv = check_overflow(c, &cell);
    if (rv == DUST_OK) {
        rv = check_record(c, &cell, t->is_schema ? &root : NULL);
    }
    return rv == DUST_OK && root != 0 ? check_tree(c, root, &cell) : rv;
}

/* Checks a page and all below it. Every leaf has the same depth, and only a root may be empty. */
static int check_page(struct check *c, struct tree *t, uint32_t number, unsigned depth)
{
    struct btree_page p = {.data = NULL};
    int rv = btree_page_load(&p, &c->file, number, t->has_rowids, c->e);
    bool may_be_empty = number == 1 || (depth == 1 && p.is_leaf);
    uint32_t child;

    t->leaf_depth = p.is_leaf && t->leaf_depth == 0 ? depth : t->leaf_depth;
    if (rv == DUST_OK && (depth > BTREE_DEPTH_MAX || (p.is_leaf && depth != t->leaf_depth) ||
                             (p.n_cells == 0 && !may_be_empty) || !has_sound_layout(c, &p))) {
        rv = damaged_page(number, c->e);
    }
    for (unsigned i = 0; rv == DUST_OK && i <= p.n_cells; i++) {
        if (!p.is_leaf && (rv = btree_page_child(&p, i, &child, c->e)) == DUST_OK &&
            (rv = claim(c, child, USE_CHILD, number)) == DUST_OK) {
            rv = check_page(c, t, child, depth + 1);
        }
        if (rv == DUST_OK && i < p.n_cells) {
            rv = check_cell(c, t, &p, i);
        }
    }
    btree_page_free(&p);
    return rv;
}

/* Refuses a tree whose kind cannot be that of this row of the schema. The row's text is searched and not parsed, so that any syntax
 * passes. Leaving out its zeros serves for UTF-16. */
static int check_kind(struct check *c, const struct btree_cell *row, bool has_rowids, uint32_t root)
{
    static const char ending[] = "WITHOUT ROWID";
    uint32_t size = row->size < sizeof c->scratch - 1 ? row->size : sizeof c->scratch - 1;
    int rv = payload_read(&(struct payload){.cell = *row}, 0, c->scratch, size, c->e);
    char *text = (char *)c->scratch;
    uint64_t header_size = 0;
    size_t n = 0;
    bool fits;

    varint_get(c->scratch, c->scratch + size, &header_size);
    for (size_t i = header_size; i < size; i++) {
        text[n] = text[i];
        n += text[n] != '\0';
    }
    text[n] = '\0';
    if (strncmp(text, "index", strlen("index")) == 0) {
        fits = !has_rowids && (strcasestr(text, "CREATE ") != NULL || strstr(text, "sqlite_autoindex_") != NULL);
    } else if (strcasestr(text, "CREATE TABLE") == NULL) { /* SQLite stores every definition with this beginning */
        fits = false;
    } else if (has_rowids) {
        fits = n < strlen(ending) || strcasecmp(text + n - strlen(ending), ending) != 0;
    } else {
        fits = size < row->size || strcasestr(text, "WITHOUT") != NULL;
    }
    return rv != DUST_OK || fits ? rv : damaged_page(root, c->e);
}

static int check_tree(struct check *c, uint64_t root, const struct btree_cell *definition)
{
    uint8_t type = ROWID_PAGE_FLAG;
    int rv = claim(c, root <= UINT32_MAX ? (uint32_t)root : 0, USE_ROOT, 0);

    if (rv == DUST_OK && root != 1) {
        rv = db_file_read(&c->file, (uint32_t)root, 0, &type, 1, c->e);
    }
    if (rv == DUST_OK && root != 1) {
        rv = check_kind(c, definition, (type & ROWID_PAGE_FLAG) != 0, (uint32_t)root);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    c->largest_root = root > c->largest_root ? (uint32_t)root : c->largest_root;
    return check_page(c, &(struct tree){root == 1, (type & ROWID_PAGE_FLAG) != 0, false, 0, 0}, (uint32_t)root, 1);
}

static int check_file(struct check *c)
{
    uint8_t header[DB_FILE_HEADER_SIZE];
    int rv = db_file_read(&c->file, 1, 0, header, sizeof header, c->e);

    if (rv != DUST_OK) {
        return rv;
    }
    c->has_map = get_be32(header + AT_LARGEST_ROOT) != 0;
    if (header[AT_READ_VERSION] > 2 || memcmp(header + AT_FRACTIONS, "\x40\x20\x20", 3) != 0 ||
        header[AT_SCHEMA_FORMAT + 3] > 4 || (!c->has_map && get_be32(header + AT_INCREMENTAL) != 0)) {
        return damaged_page(1, c->e);
    }
    rv = check_free_list(c, get_be32(header + AT_FREE_LIST), get_be32(header + AT_FREE_COUNT));
    if (rv == DUST_OK) {
        rv = check_tree(c, 1, NULL);
    }
    if (rv == DUST_OK && c->has_map && c->largest_root != get_be32(header + AT_LARGEST_ROOT)) {
        rv = damaged_page(1, c->e);
    }
    for (uint32_t page = 1; rv == DUST_OK && page <= c->file.n_pages; page++) {
        rv = is_accounted_for(c, page) ? DUST_OK : damaged_page(page, c->e);
    }
    return rv;
}

int structure_check(const struct db_version *version, struct err *e)
{
    struct check *c = calloc(1, sizeof *c);
    int rv = c != NULL ? db_file_open(&c->file, version, e) : err_set(e, DUST_NOMEM, "out of memory");

    if (c != NULL && rv == DUST_OK && c->file.n_pages != 0) {
        c->e = e;
        c->used = calloc((size_t)c->file.n_pages / 8 + 1, 1);
        rv = c->used != NULL ? check_file(c) : err_set(e, DUST_NOMEM, "out of memory");
        free(c->used);
    }
    free(c);
    return rv;
}
