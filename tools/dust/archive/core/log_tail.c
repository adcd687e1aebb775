#include "tools/dust/archive/core/log_tail.h"

static uint64_t next_name(const struct log_tail *tail)
{
    return tail->exists ? tail->header.to.at.index + 1 : 0;
}

/* Makes the log object with this name the tail. DUST_NOTFOUND: there is no such object. */
static int move_to(struct archive *a, struct log_tail *tail, uint64_t index, struct err *e)
{
    struct name name = name_of_log(a->generation.number, index);
    struct header h;
    int rv = archive_get_header(a, name, &h, e);

    /* The next name follows from the object's end, so this would lead log_tail_follow in a circle. */
    if (rv == DUST_OK && h.to.at.index < index) {
        rv = err_set(e, DUST_CORRUPT, "%s is corrupt: it ends before it begins", name.text);
    }
    if (rv == DUST_OK) {
        *tail = (struct log_tail){.exists = true, .header = h};
    } else if (is_damage(rv) && rv != DUST_NOTFOUND) {
        err_add(e, ". Put that object back from a copy, or archive to another URL");
    }
    return rv;
}

int log_tail_follow(struct archive *a, struct log_tail *tail, struct err *e)
{
    int rv;

    do {
        rv = move_to(a, tail, next_name(tail), e);
    } while (rv == DUST_OK);
    return rv == DUST_NOTFOUND ? DUST_OK : rv;
}

int log_tail_search(struct archive *a, struct log_tail *tail, bool *has_moved, struct err *e)
{
    struct numbers later = {.at = NULL};
    int rv = archive_list_log(a, next_name(tail), UINT64_MAX, SIZE_MAX, &later, e);

    if (rv == DUST_OK && later.n != 0) {
        rv = move_to(a, tail, later.at[later.n - 1], e);
    }
    if (has_moved != NULL) {
        *has_moved = later.n != 0;
    }
    numbers_free(&later);
    return rv;
}

/* Brings the tail up to date: skips ahead to `latest`, and follows the log from there to its end. */
int log_tail_refresh(struct archive *a, struct log_tail *tail, struct err *e)
{
    struct header latest;
    int rv = archive_get(a, name_in_generation(a->generation.number, "latest"), &latest, NULL, e);

    /* Without a sound `latest`, only a listing finds the end for certain. */
    if (is_damage(rv)) {
        tail->is_marked = false;
        return log_tail_search(a, tail, NULL, e);
    }

    /* `latest` is not written after each object, so more may follow it. */
    if (rv == DUST_OK && (!tail->exists || latest.to.at.index >= tail->header.to.at.index)) {
        *tail = (struct log_tail){.exists = true, .header = latest, .is_marked = true};
    }
    return rv == DUST_OK ? log_tail_follow(a, tail, e) : rv;
}

int log_tail_mark(struct archive *a, struct log_tail *tail, uint64_t snapshot, struct err *e)
{
    struct header latest = tail->header;
    int rv;

    latest.kind = OBJECT_LATEST;
    latest.tally = tally_after(&tail->header);
    latest.snapshot = snapshot;
    rv = archive_put(a, name_in_generation(a->generation.number, "latest"), &latest, NULL, PUT_REPLACE, e);
    if (rv == DUST_OK) {
        tail->is_marked = true;
        tail->header.snapshot = snapshot;
    }
    return rv;
}
