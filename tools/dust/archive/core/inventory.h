/* inventory - the pieces that a generation has. A snapshot of several databases uses the pieces of earlier ones for the
 * databases that have not changed, so a piece's name does not tell whether it is still needed. */
#ifndef DUST_TOOLS_ARCHIVE_INVENTORY_H
#define DUST_TOOLS_ARCHIVE_INVENTORY_H

#include "tools/dust/archive/core/archive.h"
#include "tools/dust/archive/format/manifest.h"

struct stored_piece {
    struct name name;
    uint64_t index; /* of the snapshot that uploaded it */
    uint64_t size;  /* or SIZE_UNLISTED */
    bool is_needed, is_damaged;
};

/* Begins as zeros. */
struct inventory {
    struct stored_piece *at; /* in the order of their names */
    size_t n, room;
    unsigned generation;
    bool is_incomplete; /* memory has run out */
};

/* Replaces the contents. It is to be freed in any case. */
int inventory_load(struct archive *a, struct inventory *v, struct err *e);
void inventory_free(struct inventory *v);

/* These mark the pieces as needed, and return whether all of them are there and not known to be damaged. */
bool inventory_claim(struct inventory *v, const struct copy *copy);
bool inventory_claim_all(struct inventory *v, const struct manifest *m);

/* The sum of the sizes of the copy's pieces, as in a tally. */
uint32_t inventory_tally(const struct inventory *v, const struct copy *copy);
uint32_t inventory_tally_all(const struct inventory *v, const struct manifest *m);

/* Marks those of the snapshot's pieces as damaged that have the wrong size. If the sizes add up to the snapshot's tally,
 * it makes no request. Otherwise it reads the header of each piece. It fails only if the target does. */
int inventory_find_damage(struct archive *a, struct inventory *v, const struct manifest *m, struct err *e);

/* DUST_CORRUPT: a piece of the snapshot is missing or has the wrong size. */
int inventory_check(struct archive *a, struct inventory *v, const struct manifest *m, struct err *e);

/* Reads the headers of `count` of the pieces that are needed, in a circle from the one at *turn, and moves *turn past the
 * sound ones. */
int inventory_read_in_turn(struct archive *a, const struct inventory *v, size_t count, size_t *turn, struct err *e);

#endif
