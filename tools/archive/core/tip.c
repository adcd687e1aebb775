#include "tools/archive/core/tip.h"

static uint64_t next_name(const struct tip *tip)
{
    return tip->exists ? tip->header.to.at.index + 1 : 0;
}

static int move_to(struct archive *a, struct tip *tip, uint64_t index, struct err *e)
{
    struct name name = name_of_log(a->generation.number, index);
    struct header h;
    int rv = archive_get_header(a, name, &h, e);

    if (rv == DUST_OK && h.to.at.index < index) {
        rv = err_set(e, DUST_CORRUPT, "%s is corrupt: it ends before it begins", name.text);
    }
    if (rv == DUST_OK) {
        *tip = (struct tip){.exists = true, .header = h};
    } else if (is_damage(rv) && rv != DUST_NOTFOUND) {
        err_add(e, ". Put that object back from a copy, or archive to another URL");
    }
    return rv;
}

int tip_follow(struct archive *a, struct tip *tip, bool *has_moved, struct err *e)
{
    int rv;

    while ((rv = move_to(a, tip, next_name(tip), e)) == DUST_OK) {
        if (has_moved != NULL) {
            *has_moved = true;
        }
    }
    return rv == DUST_NOTFOUND ? DUST_OK : rv;
}

int tip_search(struct archive *a, struct tip *tip, bool *has_moved, struct err *e)
{
    struct numbers later = {.at = NULL};
    int rv = archive_list_log(a, next_name(tip), UINT64_MAX, SIZE_MAX, &later, e);

    if (rv == DUST_OK && later.n != 0) {
        rv = move_to(a, tip, later.at[later.n - 1], e);
    }
    if (has_moved != NULL) {
        *has_moved = later.n != 0;
    }
    numbers_free(&later);
    return rv;
}

int tip_refresh(struct archive *a, struct tip *tip, struct err *e)
{
    struct header latest;
    int rv = archive_get(a, name_in_generation(a->generation.number, "latest"), &latest, NULL, e);

    if (is_damage(rv)) {
        tip->is_marked = false;
        return tip_search(a, tip, NULL, e);
    }
    if (rv == DUST_OK && (!tip->exists || latest.to.at.index >= tip->header.to.at.index)) {
        *tip = (struct tip){.exists = true, .header = latest, .is_marked = true};
    }
    return rv == DUST_OK ? tip_follow(a, tip, NULL, e) : rv;
}

int tip_mark(struct archive *a, struct tip *tip, uint64_t snapshot, struct err *e)
{
    struct header latest = tip->header;
    int rv;

    latest.kind = OBJECT_LATEST;
    latest.snapshot = snapshot;
    rv = archive_put(a, name_in_generation(a->generation.number, "latest"), &latest, NULL, PUT_REPLACE, e);
    if (rv == DUST_OK) {
        tip->is_marked = true;
        tip->header.snapshot = snapshot;
    }
    return rv;
}
