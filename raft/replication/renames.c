#include "raft/replication/renames.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/state.h"
#include "raft/replication/name_records.h"
#include "vfs/format/page_sum.h"

#define REMEMBERED 64U

struct applied_rename {
    raft_index index; /* 0: unused */
    uint64_t sum;     /* of the body, which has the time */
    unsigned count;
};

struct renames {
    struct applied_rename ring[REMEMBERED];
    unsigned n_applied;
    raft_index forgotten_until; /* a rename up to here may be missing from the ring */
    bool is_in_use;
};

struct renames *renames_new(void)
{
    return calloc(1, sizeof(struct renames));
}

bool name_is_below(const char *name, const char *directory)
{
    size_t len = strlen(directory);

    return strncmp(name, directory, len) == 0 && name[len] == '/';
}

/* ---- entries ---- */

/* Adds an applied rename to the ring, and notes the index of the one that it overwrites. */
static void remember(struct renames *s, raft_index index, const struct envelope *v, unsigned count)
{
    struct applied_rename *slot = &s->ring[s->n_applied++ % REMEMBERED];

    s->forgotten_until = slot->index > s->forgotten_until ? slot->index : s->forgotten_until;
    *slot = (struct applied_rename){.index = index, .sum = page_sum(v->body, v->len), .count = count};
    s->is_in_use = true;
}

/* Applies a committed rename to the catalog's names. The former names are recorded first, so that the files can be
 * found and moved. */
bool renames_apply(struct node *n, raft_index index, const struct envelope *v)
{
    char name[DATABASE_NAME_MAX + 1];
    struct renaming r;
    unsigned count = 0;

    (void)renaming_read(v, &r);
    if (r.is_directory && !name_records_note_directory(n, r.from, r.to, index)) {
        return false;
    }
    for (unsigned i = 0; i < catalog_size(n); i++) { /* first all that can fail */
        struct catalog_row *row = catalog_at(n, i);

        if (row->dropped_at == 0 && renaming_apply(&r, row->listing.name, name) &&
            !name_records_note_row(n, row, row->listing.name, index)) {
            return false;
        }
    }
    for (unsigned i = 0; i < catalog_size(n); i++) {
        struct catalog_row *row = catalog_at(n, i);

        if (row->dropped_at == 0 && renaming_apply(&r, row->listing.name, row->listing.name)) {
            name_records_begin_move(n, row);
            count++;
        }
    }
    name_records_note_index(n, index);
    remember(n->renames, index, v, count);
    return true;
}

/* ---- Raft snapshots ---- */

/* Records the rename of a directory that a change of name implies. A snapshot does not say how a name has changed, so a
 * change of only its directories counts as their rename. False: out of memory. */
static bool note_directory(struct node *n, const char *from, const char *to, raft_index index)
{
    size_t i = strlen(from), k = strlen(to);
    struct renaming r = {.from = ""};

    /* Strip the trailing components that the two names have in common. */
    while (i > 1 && k > 1 && from[i - 1] == to[k - 1]) {
        i--;
        k--;
        if (from[i] == '/') {
            snprintf(r.from, sizeof r.from, "%.*s", (int)i, from);
            snprintf(r.to, sizeof r.to, "%.*s", (int)k, to);
        }
    }
    return r.from[0] == '\0' || name_is_below(r.to, r.from) || name_records_note_directory(n, r.from, r.to, index);
}

/* Records the former names of the databases that a Raft snapshot lists under new ones, before the catalog takes those
 * over. */
bool renames_adopt(struct node *n, raft_index index, const struct descriptor *d)
{
    bool has_any = false;
    struct listing l;

    for (size_t at = 0; listing_read(d->listings, d->listings_len, &at, &l);) {
        struct catalog_row *row = catalog_find(n, l.id);

        if (row != NULL && strcmp(row->listing.name, l.name) != 0) {
            if (!note_directory(n, row->listing.name, l.name, index) ||
                !name_records_note_row(n, row, row->listing.name, index)) {
                return false;
            }
            has_any = true;
        }
    }
    if (has_any) {
        name_records_note_index(n, index);
    }

    /* The snapshot hides which renames led to it, so a repeated request from before it cannot be recognised. */
    if (d->has_renames) {
        n->renames->is_in_use = true;
        n->renames->forgotten_until = index;
    }
    return true;
}

/* ---- looking ---- */

bool renames_in_use(const struct node *n)
{
    return n->renames->is_in_use;
}

unsigned renames_count_of(const struct node *n, const struct envelope *v)
{
    uint64_t sum = page_sum(v->body, v->len);

    for (unsigned i = 0; i < REMEMBERED; i++) {
        if (n->renames->ring[i].index != 0 && n->renames->ring[i].sum == sum) {
            return n->renames->ring[i].count;
        }
    }
    return 0;
}

bool renames_are_known_after(const struct node *n, raft_index index)
{
    return n->renames->forgotten_until <= index;
}
