/* manifest - the list of the databases in a snapshot. README.md beside it has the format. Pure functions; what is decoded
 * is not trusted. */
#ifndef DUST_TOOLS_ARCHIVE_MANIFEST_H
#define DUST_TOOLS_ARCHIVE_MANIFEST_H

#include "raft/identity/database_name.h"
#include "tools/dust/archive/format/names.h"

/* One version of one database, and where its pages are. */
struct copy {
    uint64_t database; /* its id; 0 for the first */
    char name[DATABASE_NAME_MAX + 1];
    struct vid head;
    uint64_t index;              /* the copy holds the database's entries up to here */
    uint32_t page_size, n_pages; /* zeros: the database has no content yet */
    struct snapshot_id home;     /* the snapshot that uploaded the pages, which can be an earlier one, */
    uint64_t first_piece;        /* and the number of their first piece there */
};

/* Begins as zeros. A snapshot of a single database has one copy, without a name. */
struct manifest {
    struct header header;
    struct copy *copies; /* by ascending id; the first database is always there */
    size_t n, room;
};

void manifest_free(struct manifest *m);

/* Returns false if memory runs out. */
bool manifest_add(struct manifest *m, const struct copy *copy);

const struct copy *manifest_find(const struct manifest *m, uint64_t database);

/* The copies are taken one after another, so the snapshot leads only to points from this index on. */
static inline uint64_t manifest_first_point(const struct header *h)
{
    return h->kind == OBJECT_MANIFEST ? h->from.at.index : h->to.at.index;
}

/* Every piece but the last has OBJECT_BODY_MAX bytes. */
static inline uint64_t copy_pieces(const struct copy *c)
{
    return ((uint64_t)c->n_pages * c->page_size + OBJECT_BODY_MAX - 1) / OBJECT_BODY_MAX;
}

/* Replaces the contents of *body. Returns false if memory runs out. */
bool manifest_encode(const struct manifest *m, struct buffer *body);

/* Adds the copies to an empty manifest. DUST_CORRUPT, DUST_NOMEM. */
int manifest_decode(const struct buffer *body, struct manifest *m, struct err *e);

#endif
