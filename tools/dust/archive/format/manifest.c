#include "tools/dust/archive/format/manifest.h"

#include <stdlib.h>

#include "vfs/util/array.h"

enum offset {
    AT_INDEX = 8,
    AT_HEAD = 16,
    AT_PAGE_SIZE = 32,
    AT_N_PAGES = 36,
    AT_HOME = 40,
    AT_HOME_TIME = 48,
    AT_HOME_MEMBER = 56,
    AT_FIRST_PIECE = 64,
    AT_NAME_LEN = 68,
    AT_NAME = 69,
};

_Static_assert((size_t)(DATABASES_MAX + 1) * (AT_NAME + DATABASE_NAME_MAX) <= OBJECT_BODY_MAX, "a manifest has to fit");

void manifest_free(struct manifest *m)
{
    free(m->copies);
    *m = (struct manifest){.copies = NULL};
}

bool manifest_add(struct manifest *m, const struct copy *copy)
{
    if (!ARRAY_MAKE_ROOM(m->copies, m->n, m->room, 1)) {
        return false;
    }
    m->copies[m->n++] = *copy;
    return true;
}

static int compare_ids(const void *id, const void *copy)
{
    uint64_t a = *(const uint64_t *)id, b = ((const struct copy *)copy)->database;

    return (a > b) - (a < b);
}

const struct copy *manifest_find(const struct manifest *m, uint64_t database)
{
    return m->n != 0 ? bsearch(&database, m->copies, m->n, sizeof *m->copies, compare_ids) : NULL;
}

/* Serializes the manifest: for each database its fixed fields, and then its name. */
bool manifest_encode(const struct manifest *m, struct buffer *body)
{
    body->len = 0;
    for (const struct copy *c = m->copies; c < m->copies + m->n; c++) {
        uint8_t p[AT_NAME];

        put64(p, c->database);
        put64(p + AT_INDEX, c->index);
        memcpy(p + AT_HEAD, c->head.b, sizeof c->head.b);
        put32(p + AT_PAGE_SIZE, c->page_size);
        put32(p + AT_N_PAGES, c->n_pages);
        put64(p + AT_HOME, c->home.index);
        put64(p + AT_HOME_TIME, c->home.time_us);
        put64(p + AT_HOME_MEMBER, c->home.member);
        put32(p + AT_FIRST_PIECE, (uint32_t)c->first_piece);
        p[AT_NAME_LEN] = (uint8_t)strlen(c->name);
        if (!buffer_append(body, p, sizeof p) || !buffer_append(body, c->name, p[AT_NAME_LEN])) {
            return false;
        }
    }
    return true;
}

static bool has_valid_size(const struct copy *c)
{
    if (c->n_pages == 0) {
        return c->page_size == 0 && c->database != 0;
    }
    return c->page_size >= ENTRY_PAGE_SIZE_MIN && c->page_size <= ENTRY_PAGE_SIZE_MAX &&
           (c->page_size & (c->page_size - 1)) == 0;
}

/* Decodes one database of the list from the `left` bytes at `p`. Returns false if it is cut short or invalid. */
static bool read_copy(const uint8_t *p, size_t left, struct copy *c)
{
    const char *name = (const char *)p + AT_NAME;

    if (left < AT_NAME || left - AT_NAME < p[AT_NAME_LEN]) {
        return false;
    }
    *c = (struct copy){.database = get64(p),
        .index = get64(p + AT_INDEX),
        .page_size = get32(p + AT_PAGE_SIZE),
        .n_pages = get32(p + AT_N_PAGES),
        .home = {get64(p + AT_HOME), get64(p + AT_HOME_TIME), get64(p + AT_HOME_MEMBER)},
        .first_piece = get32(p + AT_FIRST_PIECE)};
    if (!step_name_is_valid(c->database, name, p[AT_NAME_LEN])) {
        return false;
    }
    memcpy(c->head.b, p + AT_HEAD, sizeof c->head.b);
    memcpy(c->name, name, p[AT_NAME_LEN]);
    return has_valid_size(c);
}

int manifest_decode(const struct buffer *body, struct manifest *m, struct err *e)
{
    struct copy c;

    for (size_t at = 0; at < body->len; at += AT_NAME + strlen(c.name)) {
        /* The ids have to begin with 0 and ascend, because manifest_find searches by bisection. */
        if (!read_copy(body->data + at, body->len - at, &c) || m->n > DATABASES_MAX ||
            (m->n == 0 ? c.database != 0 : c.database <= m->copies[m->n - 1].database)) {
            return err_set(e, DUST_CORRUPT, "its list of databases is malformed");
        }
        if (!manifest_add(m, &c)) {
            return out_of_memory(e);
        }
    }
    return m->n != 0 ? DUST_OK : err_set(e, DUST_CORRUPT, "it lists no database");
}
