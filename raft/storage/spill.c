#include "raft/storage/spill.h"

#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>

#include "raft/libraft/inside.h"

#define SEARCH_BYTES (SPILL_KEEP_BYTES / 8) /* the log is searched after so many bytes of large entries */
#define STEP_BYTES (SPILL_KEEP_BYTES / 2)   /* moved in one iteration of the event loop, at most */
#define RESERVE_BYTES ((uint64_t)128 << 20)

struct spill_file {
    struct spill_file *older;
    struct scratch scratch; /* of one extent */
    raft_index last;        /* the highest index of an entry in it */
};

static bool is_large(const struct raft_entry *entry)
{
    return entry->buf.len >= SPILL_ENTRY_BYTES && entry->type == RAFT_COMMAND;
}

/* Only a checkpoint lets the files go, so they must not take its space. It may need as much again as they hold. */
static bool disk_has_room(const struct spill *s)
{
    struct statvfs disk;

    return statvfs(s->dir, &disk) != 0 || disk.f_blocks == 0 ||
           (uint64_t)disk.f_bavail * disk.f_frsize >= RESERVE_BYTES + (uint64_t)s->n_files * SCRATCH_EXTENT_BYTES;
}

static void *take_from_new_file(struct spill *s, raft_index index, size_t len)
{
    struct spill_file *f = disk_has_room(s) ? calloc(1, sizeof *f) : NULL;
    void *room;

    if (f == NULL) {
        return NULL;
    }
    if (scratch_take(&f->scratch, s->dir, len, &room, NULL) != DUST_OK) {
        scratch_free(&f->scratch);
        free(f);
        return NULL;
    }
    if (s->files != NULL) {
        scratch_rest(&s->files->scratch);
    }
    s->lowest_last = s->files == NULL || index < s->lowest_last ? index : s->lowest_last;
    f->older = s->files;
    s->files = f;
    s->n_files++;
    return room;
}

/* NULL: the data has to stay on the heap. */
static void *copy_to_file(struct spill *s, raft_index index, const void *data, size_t len)
{
    void *room = NULL;

    if (s->files == NULL || !scratch_has_room(&s->files->scratch, len)) {
        room = take_from_new_file(s, index, len);
    } else if (scratch_take(&s->files->scratch, s->dir, len, &room, NULL) != DUST_OK) {
        return NULL;
    }
    if (room == NULL) {
        return NULL;
    }
    s->files->last = index > s->files->last ? index : s->files->last;
    return memcpy(room, data, len);
}

bool spill_load(struct spill *s, raft_index index, uint64_t bytes_after, const void *data, struct raft_entry *entry)
{
    size_t len = entry->buf.len;
    bool to_file = s != NULL && is_large(entry) && bytes_after > SPILL_KEEP_BYTES;

    entry->buf.base = to_file ? copy_to_file(s, index, data, len) : NULL;
    if (entry->buf.base != NULL) {
        s->loaded_until = index;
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

/* Returns true if it stopped only because it has done enough for one iteration. */
static bool move_entries(struct spill *s, struct raft *r)
{
    raft_index before = inside_offset(r) > s->loaded_until ? inside_offset(r) : s->loaded_until;
    size_t on_heap = 0, moved = 0;

    s->awaited = 0;
    for (raft_index i = inside_last_index(r); i > before && moved < STEP_BYTES; i--) {
        const struct raft_entry *entry = inside_entry(r, i);
        void *copy;

        if (!is_large(entry) || libraft_is_moved(entry)) {
            continue;
        }
        on_heap += entry->buf.len;
        if (on_heap <= SPILL_KEEP_BYTES) {
            continue;
        }
        if (is_in_use(r, i)) {
            s->awaited = s->awaited != 0 ? s->awaited : i;
            continue;
        }
        s->has_freed = true;
        copy = copy_to_file(s, i, entry->buf.base, entry->buf.len);
        if (copy == NULL || !libraft_move((struct raft_entry *)entry, copy)) {
            return false;
        }
        moved += entry->buf.len;
    }
    return moved >= STEP_BYTES;
}

static void remove_files(struct spill *s, raft_index compacted)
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
    scratch_free_in_background(&unused);
}

void spill_poll(struct spill *s, struct raft *r)
{
    bool is_released = s->awaited != 0 && (inside_entry(r, s->awaited) == NULL || !is_in_use(r, s->awaited));

    if (is_released || s->appended_bytes >= SEARCH_BYTES) {
        s->appended_bytes = move_entries(s, r) ? SEARCH_BYTES : 0;
    }
    if (s->files != NULL && inside_offset(r) >= s->lowest_last) {
        remove_files(s, inside_offset(r));
    }
}

void spill_deinit(struct spill *s)
{
    remove_files(s, UINT64_MAX);
}
