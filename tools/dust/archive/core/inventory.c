#include "tools/dust/archive/core/inventory.h"

#include <stdlib.h>

#include "vfs/util/array.h"

void inventory_free(struct inventory *v)
{
    free(v->at);
    *v = (struct inventory){.at = NULL};
}

/* Adds a listed object to the inventory if it is a piece. Returns false, which ends the listing, if memory runs out. */
static bool add_piece(void *ctx, const char *name, uint64_t size)
{
    struct inventory *v = ctx;
    struct snapshot_id id;
    uint64_t piece;

    if (!name_read_piece(name, &id, &piece)) {
        return true;
    }
    if (!ARRAY_MAKE_ROOM(v->at, v->n, v->room, 16)) {
        v->is_incomplete = true;
        return false;
    }
    v->at[v->n++] =
        (struct stored_piece){.name = name_of_piece(v->generation, &id, piece), .index = id.index, .size = size};
    return true;
}

int inventory_load(struct archive *a, struct inventory *v, struct err *e)
{
    struct name folder = name_in_generation(a->generation.number, "pages");
    int rv;

    inventory_free(v);
    v->generation = a->generation.number;
    rv = target_list(a->target, folder.text, "", add_piece, v, e);
    return rv == DUST_OK && v->is_incomplete ? out_of_memory(e) : rv;
}

static int compare_names(const void *name, const void *piece)
{
    return strcmp(name, ((const struct stored_piece *)piece)->name.text);
}

static struct name name_in_copy(const struct inventory *v, const struct copy *copy, uint64_t i)
{
    return name_of_piece(v->generation, &copy->home, copy->first_piece + i);
}

static struct stored_piece *find_piece(const struct inventory *v, const struct copy *copy, uint64_t i)
{
    struct name name = name_in_copy(v, copy, i);

    return v->n != 0 ? bsearch(name.text, v->at, v->n, sizeof *v->at, compare_names) : NULL;
}

bool inventory_claim(struct inventory *v, const struct copy *copy)
{
    bool has_all = true;

    for (uint64_t i = 0; i < copy_pieces(copy); i++) {
        struct stored_piece *found = find_piece(v, copy, i);

        if (found != NULL) {
            found->is_needed = true;
        }
        has_all = has_all && found != NULL && !found->is_damaged;
    }
    return has_all;
}

bool inventory_claim_all(struct inventory *v, const struct manifest *m)
{
    bool has_all = true;

    for (size_t i = 0; i < m->n; i++) {
        has_all = inventory_claim(v, &m->copies[i]) && has_all;
    }
    return has_all;
}

/* ---- sizes ---- */

uint32_t inventory_tally(const struct inventory *v, const struct copy *copy)
{
    uint32_t tally = 0;

    for (uint64_t i = 0; i < copy_pieces(copy); i++) {
        const struct stored_piece *found = find_piece(v, copy, i);

        tally += found != NULL ? (uint32_t)found->size : 0;
    }
    return tally;
}

uint32_t inventory_tally_all(const struct inventory *v, const struct manifest *m)
{
    uint32_t tally = 0;

    for (size_t i = 0; i < m->n; i++) {
        tally += inventory_tally(v, &m->copies[i]);
    }
    return tally;
}

/* Reads a piece's header, and marks the piece as damaged if that is unsound or gives another size than the listing. */
static int examine_piece(struct archive *a, struct stored_piece *piece, struct err *e)
{
    struct header h;
    int rv = archive_get_listed_header(a, piece->name, piece->size, &h, e);

    if (rv == DUST_OK) {
        piece->size = h.size;
    }
    piece->is_damaged = is_damage(rv);
    return piece->is_damaged ? DUST_OK : rv;
}

/* Looks for pieces of a snapshot that have the wrong size, and marks them in the inventory. */
int inventory_find_damage(struct archive *a, struct inventory *v, const struct manifest *m, struct err *e)
{
    /* If the listed sizes add up to the recorded sum, no piece has to be requested. */
    if (inventory_tally_all(v, m) == m->header.tally && m->header.tally != 0) {
        return DUST_OK;
    }
    for (const struct copy *copy = m->copies; copy < m->copies + m->n; copy++) {
        for (uint64_t i = 0; i < copy_pieces(copy); i++) {
            struct stored_piece *found = find_piece(v, copy, i);
            int rv = found != NULL ? examine_piece(a, found, e) : DUST_OK;

            if (rv != DUST_OK) {
                return rv;
            }
        }
    }
    return DUST_OK;
}

static int name_first_fault(const struct inventory *v, const struct manifest *m, struct err *e)
{
    for (const struct copy *copy = m->copies; copy < m->copies + m->n; copy++) {
        for (uint64_t i = 0; i < copy_pieces(copy); i++) {
            const struct stored_piece *found = find_piece(v, copy, i);

            if (found == NULL || found->is_damaged) {
                return err_set(
                    e, DUST_CORRUPT, "%s is %s", name_in_copy(v, copy, i).text, found == NULL ? "missing" : "damaged");
            }
        }
    }
    return DUST_OK;
}

int inventory_check(struct archive *a, struct inventory *v, const struct manifest *m, struct err *e)
{
    int rv = name_first_fault(v, m, e); /* a missing piece takes no request to find */

    if (rv != DUST_OK) {
        return rv;
    }
    rv = inventory_find_damage(a, v, m, e);
    if (rv != DUST_OK) {
        return rv;
    }
    return name_first_fault(v, m, e);
}

int inventory_read_in_turn(struct archive *a, const struct inventory *v, size_t count, size_t *turn, struct err *e)
{
    for (size_t passed = 0; passed < v->n && count != 0; passed++) {
        const struct stored_piece *piece = &v->at[*turn % v->n];
        struct header h;
        int rv = piece->is_needed ? archive_get_listed_header(a, piece->name, piece->size, &h, e) : DUST_OK;

        if (rv != DUST_OK) {
            return rv;
        }
        count -= piece->is_needed;
        ++*turn;
    }
    return DUST_OK;
}
