/* A listing gives each object's name and size, but not where it ends, so it does not show a hole by itself. The tallies of
 * two objects differ by the sizes of the objects between them (format/README.md). If the listing agrees with that for
 * the first and the last object, all are there. Otherwise the range is halved until the fault is between two neighbours.
 * It need not be a hole: objects that overlap, or a writer without tallies, have the same effect.
 *
 * Limit: of the objects that version 0.5.0 or older wrote, which have no tallies, only the first few are examined. */
#include "tools/dust/archive/core/log_check.h"

#include <inttypes.h>
#include <sodium.h>

#include "tools/dust/archive/core/catalog.h"

#define UNTALLIED_READS_MAX 64U

struct check {
    struct archive *archive;
    uint64_t index;
    struct numbers names;  /* from the object that holds `index` on */
    struct numbers totals; /* for each, the sum of the sizes up to and including it */
    bool is_incomplete;    /* memory has run out */
    uint64_t reach;        /* the objects so far lead up to this index */
    unsigned n_reads;
};

struct examined {
    size_t place;
    struct header header;
};

static uint64_t total_before(const struct check *c, size_t place)
{
    return place != 0 ? c->totals.at[place - 1] : 0;
}

/* Takes one name of the listing, and keeps the log objects from the one that holds the index on. */
static bool add_object(void *ctx, const char *text, uint64_t size)
{
    struct check *c = ctx;
    uint64_t name;

    if (!name_read_log(text, &name)) {
        return true;
    }
    if (name <= c->index) {
        c->names.n = c->totals.n = 0; /* the earlier ones are not needed */
    } else if (c->names.n == 0) {
        return false; /* the object that holds the index is missing */
    }
    c->is_incomplete = !numbers_add(&c->totals, total_before(c, c->names.n) + size) || !numbers_add(&c->names, name);
    return !c->is_incomplete;
}

/* Lists the log from the object that holds the index on. */
static int list_objects(struct check *c, struct err *e)
{
    unsigned number = c->archive->generation.number;
    struct name folder = name_in_generation(number, "log"), after;
    uint64_t first;
    int rv = archive_find_log_start(c->archive, c->index, &first, e);

    if (rv != DUST_OK) {
        return rv;
    }
    after = name_of_log(number, first - 1);
    rv = target_list(c->archive->target, folder.text, first != 0 ? name_without_folder(&after) : "", add_object, c, e);
    if (c->is_incomplete) {
        return out_of_memory(e);
    }
    if (rv == DUST_OK && c->names.n == 0) {
        err_set(e, DUST_CORRUPT, "the log object that holds index %" PRIu64 " is missing", c->index);
        return DUST_CORRUPT;
    }
    return rv;
}

/* Reads the header of a listed object, and checks its size against the listing. */
static int examine(struct check *c, size_t place, struct examined *out, struct err *e)
{
    struct name name = name_of_log(c->archive->generation.number, c->names.at[place]);

    c->n_reads++;
    out->place = place;
    return archive_get_listed_header(c->archive, name, c->totals.at[place] - total_before(c, place), &out->header, e);
}

/* Checks that the log has no hole between two objects, by bisection. */
static int check_between(struct check *c, const struct examined *first, const struct examined *last, struct err *e)
{
    uint32_t listed = (uint32_t)(total_before(c, last->place) - total_before(c, first->place));
    bool is_untallied = first->header.tally == 0 && last->header.tally == 0;
    struct examined middle;
    int rv;

    if (first->header.to.at.index > c->reach) {
        c->reach = first->header.to.at.index;
    }

    /* If the listed sizes add up to the difference of the tallies, nothing is missing. Without tallies the search would
     * read every object, so it is limited. */
    if (last->header.tally - first->header.tally == listed || (is_untallied && c->n_reads > UNTALLIED_READS_MAX)) {
        return DUST_OK;
    }

    /* Neighbours whose tallies disagree may only overlap. There is a hole only if nothing reaches the second one's
     * beginning. */
    if (last->place - first->place <= 1) {
        uint64_t next = last->header.from.at.index;

        return c->reach >= next ? DUST_OK : missing_log_after(c->archive, c->reach, next, e);
    }
    rv = examine(c, first->place + (last->place - first->place) / 2, &middle, e);
    if (rv != DUST_OK) {
        return rv;
    }
    rv = check_between(c, first, &middle, e);
    if (rv != DUST_OK) {
        return rv;
    }
    return check_between(c, &middle, last, e);
}

/* Checks that the listed objects reach the index `end`, and have no hole between them. */
static int check_objects(struct check *c, uint64_t end, struct err *e)
{
    struct examined first, last;
    int rv = examine(c, 0, &first, e);

    last = first;
    if (rv == DUST_OK && c->names.n > 1) {
        rv = examine(c, c->names.n - 1, &last, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    if (last.header.to.at.index < end) {
        return missing_log_after(c->archive, last.header.to.at.index, end, e);
    }
    return check_between(c, &first, &last, e);
}

/* Reads one of the objects between the first and the last, which the tallies vouch for although it may be unreadable. */
static int read_in_turn(struct check *c, uint64_t *turn, struct err *e)
{
    size_t place = numbers_up_to(&c->names, *turn);
    struct examined object;
    int rv;

    if (c->names.n < 3) {
        return DUST_OK;
    }
    if (place == 0 || *turn == UINT64_MAX) {
        place = 1 + randombytes_uniform((uint32_t)(c->names.n - 2));
    } else if (place >= c->names.n - 1) {
        place = 1;
    }
    rv = examine(c, place, &object, e);
    *turn = rv == DUST_OK ? c->names.at[place] : c->names.at[place] - 1;
    return rv;
}

int log_check(struct archive *a, uint64_t index, uint64_t end, uint64_t *turn, uint64_t *n_listed, struct err *e)
{
    struct check c = {.archive = a, .index = index};
    int rv = list_objects(&c, e);

    if (rv == DUST_OK) {
        rv = check_objects(&c, end, e);
    }
    if (rv == DUST_OK) {
        rv = read_in_turn(&c, turn, e);
    }
    *n_listed += c.names.n;
    numbers_free(&c.names);
    numbers_free(&c.totals);
    return rv;
}
