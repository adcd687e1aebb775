#include "raft/cowsql/entries.h"

#include <stdlib.h>

struct share {
    size_t references;
    size_t n_batches;
    void *batches[];
};

static size_t count(const struct raft_log *log)
{
    return log->front <= log->back ? log->back - log->front : log->size - log->front + log->back;
}

static struct raft_entry *nth(const struct raft_log *log, size_t i)
{
    return &log->entries[(log->front + i) % log->size];
}

static void release(struct share *share)
{
    if (--share->references == 0) {
        for (size_t i = 0; i < share->n_batches; i++) {
            raft_free(share->batches[i]);
        }
        free(share);
    }
}

raft_index entries_last(const struct raft_log *log)
{
    return log->offset + count(log);
}

const struct raft_entry *entries_get(const struct raft_log *log, raft_index index)
{
    return index > log->offset && index <= entries_last(log) ? nth(log, (size_t)(index - log->offset - 1)) : NULL;
}

/* Makes room in the ring for n more entries and allocates their share, so that entries_append cannot fail. */
struct share *entries_prepare(struct raft_log *log, size_t n)
{
    size_t used = count(log);

    if (used + n >= log->size) { /* one place stays empty, to tell a full ring from an empty one */
        size_t size = 2 * (used + n + 1);
        struct raft_entry *ring = malloc(size * sizeof *ring);

        if (ring == NULL) {
            return NULL;
        }
        for (size_t i = 0; log->size != 0 && i < used; i++) {
            ring[i] = *nth(log, i);
        }
        free(log->entries);
        log->entries = ring;
        log->size = size;
        log->front = 0;
        log->back = used;
    }
    return malloc(sizeof(struct share) + n * sizeof(void *));
}

/* Entries of one batch are next to each other. */
static bool begins_batch(const struct raft_entry *entries, size_t i)
{
    return i == 0 || entries[i].batch != entries[i - 1].batch;
}

void entries_append(struct raft_log *log, struct share *share, const struct raft_entry *entries, size_t n)
{
    share->references = n;
    share->n_batches = 0;
    for (size_t i = 0; i < n; i++) {
        if (begins_batch(entries, i)) {
            share->batches[share->n_batches++] = entries[i].batch;
        }
        log->entries[log->back] = entries[i];
        log->entries[log->back].batch = share;
        log->back = (log->back + 1) % log->size;
    }
}

void entries_truncate(struct raft_log *log, raft_index index)
{
    while (log->front != log->back && entries_last(log) >= index) {
        log->back = (log->back + log->size - 1) % log->size;
        release(log->entries[log->back].batch);
    }
}

void entries_compact(struct raft_log *log, raft_index offset)
{
    for (; log->front != log->back && log->offset < offset; log->offset++) {
        release(log->entries[log->front].batch);
        log->front = (log->front + 1) % log->size;
    }
    log->offset = offset;
}

void entries_lend(const struct raft_log *log, raft_index first, struct raft_entry *loan, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        loan[i] = *nth(log, (size_t)(first - log->offset - 1) + i);
        ((struct share *)loan[i].batch)->references++;
    }
}

void entries_return(const struct raft_entry *loan, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        release(loan[i].batch);
    }
}

/* A moved entry has a share of its own, which owns no data. */
bool libraft_is_moved(const struct raft_entry *entry)
{
    return ((const struct share *)entry->batch)->n_batches == 0;
}

bool libraft_move(struct raft_entry *entry, void *copy)
{
    struct share *share = malloc(sizeof *share);

    if (share == NULL) {
        return false;
    }
    share->references = 1;
    share->n_batches = 0;
    release(entry->batch);
    entry->batch = share;
    entry->buf.base = copy;
    return true;
}

void entries_free_batches(const struct raft_entry *entries, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (begins_batch(entries, i)) {
            raft_free(entries[i].batch);
        }
    }
}

void entries_close(struct raft_log *log)
{
    entries_truncate(log, 0);
    free(log->entries);
    *log = (struct raft_log){0};
}
