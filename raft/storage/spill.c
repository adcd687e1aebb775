#include "raft/storage/spill.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "raft/libraft/inside.h"

#define SEARCH_BYTES (SPILL_KEEP_BYTES / 8) /* the log is searched after so many bytes of large entries */

struct spill_file {
    struct spill_file *older;
    unsigned number;
    const uint8_t *base;
    struct scratch scratch; /* which owns the mapping */
    raft_index last;        /* the highest index of an entry that points into it */
};

static bool is_large(const struct raft_entry *entry)
{
    return entry->buf.len >= SPILL_ENTRY_BYTES && entry->type == RAFT_COMMAND;
}

/* Maps the log file that has this place, and adds it to the list. NULL: it cannot be mapped. */
static struct spill_file *map_file(struct spill *s, raft_index index, const struct log_place *place)
{
    struct spill_file *f = calloc(1, sizeof *f);

    if (f == NULL) {
        return NULL;
    }
    f->base = log_map(s->log, place, &f->scratch);
    if (f->base == NULL) {
        scratch_free(&f->scratch);
        free(f);
        return NULL;
    }
    s->lowest_last = s->files == NULL || index < s->lowest_last ? index : s->lowest_last;
    f->number = place->file;
    f->older = s->files;
    s->files = f;
    s->n_files++;
    return f;
}

/* Returns the address of an entry's data in its mapped log file, and keeps that mapped until the entry is compacted.
 * NULL: the data has to stay on the heap. */
static void *data_in_file(struct spill *s, raft_index index, const struct log_place *place)
{
    struct spill_file *f = s->files;

    while (f != NULL && f->number != place->file) {
        f = f->older;
    }
    if (f == NULL) {
        f = map_file(s, index, place);
    }
    if (f == NULL) {
        return NULL;
    }
    f->last = index > f->last ? index : f->last;
    assert(s->lowest_last <= f->last);
    return (void *)(f->base + place->at);
}

/* Gives an entry that is being loaded its data: a large one points into the mapped log file, and any other gets a copy
 * on the heap. */
bool spill_load(
    struct spill *s, raft_index index, const struct log_place *place, const void *data, struct raft_entry *entry)
{
    size_t len = entry->buf.len;

    entry->buf.base = s != NULL && is_large(entry) ? data_in_file(s, index, place) : NULL;
    if (entry->buf.base != NULL) {
        s->loaded_until = index;

        /* libraft frees each entry's batch, so it gets one byte in place of the mapping. */
        entry->batch = raft_malloc(1);
        return entry->batch != NULL;
    }
    entry->batch = entry->buf.base = raft_malloc(len != 0 ? len : 1);
    if (entry->batch == NULL) {
        return false;
    }
    memcpy(entry->buf.base, data, len);
    return true;
}

void spill_appended(struct spill *s, raft_index first, const struct raft_entry *entries, unsigned n)
{
    s->loaded_until = first <= s->loaded_until ? first - 1 : s->loaded_until; /* the log was truncated */
    for (unsigned i = 0; i < n; i++) {
        s->appended_bytes += is_large(&entries[i]) ? entries[i].buf.len : 0;
    }
}

static bool is_in_use(const struct raft *r, raft_index index)
{
    return index > r->last_stored || !libraft_may_move(r, index);
}

/* Points the older large entries at their data in the log's files, and so frees their memory on the heap. */
static void move_entries(struct spill *s, struct raft *r)
{
    raft_index before = inside_offset(r) > s->loaded_until ? inside_offset(r) : s->loaded_until;
    size_t on_heap = 0;

    s->awaited = 0;

    /* Go from the newest entry backwards, so that the newest SPILL_KEEP_BYTES are the ones that stay. */
    for (raft_index i = inside_last_index(r); i > before; i--) {
        const struct raft_entry *entry = inside_entry(r, i);
        struct log_place place;
        void *data;

        if (!is_large(entry) || libraft_is_moved(entry)) {
            continue;
        }
        on_heap += entry->buf.len;
        if (on_heap <= SPILL_KEEP_BYTES) {
            continue;
        }

        /* spill_poll searches again when the newest of these entries has been released. */
        if (is_in_use(r, i)) {
            if (s->awaited == 0) {
                s->awaited = i;
            }
            continue;
        }
        if (!log_locate(s->log, i, entry->term, &place)) {
            continue;
        }
        assert(i <= r->last_stored);
        s->has_freed = true;
        data = data_in_file(s, i, &place);
        if (data == NULL || !libraft_move((struct raft_entry *)entry, data)) {
            return;
        }
    }
}

/* Unmaps the files whose spilled entries are all compacted, and notes when the next file will be due. */
static void unmap_files(struct spill *s, raft_index compacted)
{
    struct scratch unused = {0};

    s->lowest_last = UINT64_MAX;
    for (struct spill_file **p = &s->files, *f; (f = *p) != NULL;) {
        if (f->last > compacted) {
            s->lowest_last = f->last < s->lowest_last ? f->last : s->lowest_last;
            p = &f->older;
        } else {
            *p = f->older;
            s->n_files--;
            s->has_freed = true; /* the entries after those have been compacted too */
            scratch_merge(&unused, &f->scratch);
            free(f);
        }
    }
    assert((s->files != NULL) == (s->n_files > 0));
    scratch_free_in_background(&unused);
}

void spill_poll(struct spill *s, struct raft *r)
{
    bool is_released = s->awaited != 0 && (inside_entry(r, s->awaited) == NULL || !is_in_use(r, s->awaited));

    if (is_released || s->appended_bytes >= SEARCH_BYTES) {
        s->appended_bytes = 0;
        move_entries(s, r);
    }
    if (s->files != NULL && inside_offset(r) >= s->lowest_last) {
        unmap_files(s, inside_offset(r));
    }
}

void spill_deinit(struct spill *s)
{
    unmap_files(s, UINT64_MAX);
}
