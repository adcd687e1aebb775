#include "tools/archive/core/inventory.h"

#include <stdlib.h>

void inventory_free(struct inventory *v)
{
    free(v->at);
    *v = (struct inventory){.at = NULL};
}

static bool add_piece(void *ctx, const char *name)
{
    struct inventory *v = ctx;
    struct snapshot_id id;
    uint64_t piece;

    if (!name_read_piece(name, &id, &piece)) {
        return true;
    }
    if (v->n == v->room) {
        size_t room = 2 * v->room + 16;
        struct stored_piece *longer = realloc(v->at, room * sizeof *longer);

        if (longer == NULL) {
            v->is_incomplete = true;
            return false;
        }
        v->at = longer;
        v->room = room;
    }
    v->at[v->n++] = (struct stored_piece){.name = name_of_piece(v->generation, &id, piece), .index = id.index};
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

bool inventory_claim(struct inventory *v, const struct copy *copy)
{
    bool has_all = true;

    for (uint64_t i = 0; i < copy_pieces(copy); i++) {
        struct name name = name_of_piece(v->generation, &copy->home, copy->first_piece + i);
        struct stored_piece *found = v->n != 0 ? bsearch(name.text, v->at, v->n, sizeof *v->at, compare_names) : NULL;

        if (found != NULL) {
            found->is_needed = true;
        }
        has_all = has_all && found != NULL;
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
