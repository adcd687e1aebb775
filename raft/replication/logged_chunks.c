#include "raft/replication/logged_chunks.h"

#include "raft/core/state.h"
#include "raft/storage/envelope.h"
#include "raft/storage/spill.h"
#include "raft/storage/storage.h"

/* Returns the entry's data in a mapping of the log's file, or NULL if that cannot be had yet. */
static const uint8_t *map_entry(
    struct log *log, raft_index index, raft_term term, struct sealed *sealed, struct logged_chunks *state)
{
    struct scratch mapping = {0};
    struct log_place place;

    if (!log_locate(log, index, term, &place)) {
        return NULL;
    }

    /* Successive chunks are mostly in one file. The transaction owns the mapping, so that it outlasts a compaction. */
    if (state->base == NULL || state->file != place.file) {
        state->base = log_map(log, &place, &mapping);
        state->file = place.file;
        scratch_merge(&sealed->scratch, &mapping);
    }
    return state->base != NULL ? state->base + place.at : NULL;
}

/* The chunk that this entry is a copy of, if that is still in a scratch file. */
static struct entry_part *part_of(
    const struct replica *r, const struct raft_entry *entry, struct sealed *sealed, struct envelope *v)
{
    struct entry_part *part;
    struct entry chunk;

    if (entry == NULL || entry->type != RAFT_COMMAND || entry->buf.len < SPILL_ENTRY_BYTES ||
        !envelope_is_chunk_of(entry->buf.base, entry->buf.len, r->id, v) || !entry_peek(v->body, v->len, &chunk) ||
        !vid_equal(&chunk.id, &sealed->id) || chunk.part >= sealed->n_parts) {
        return NULL;
    }
    part = &sealed->parts[chunk.part];
    return part->in_scratch && !part->in_log && part->len == v->len ? part : NULL;
}

/* Points each applied chunk of a large transaction at its copy in the log's files, and gives its scratch space back. */
void logged_chunks_release(struct replica *r, struct sealed *sealed, uint64_t after, struct logged_chunks *state)
{
    struct node *n = r->node;

    state->searched = state->searched > after ? state->searched : after;
    for (; n->running && !n->stopping && state->searched < n->raft.last_applied; state->searched++) {
        const struct raft_entry *entry = inside_entry(&n->raft, state->searched + 1);
        struct envelope v;
        struct entry_part *part = part_of(r, entry, sealed, &v);
        const uint8_t *data;

        if (part == NULL) {
            continue;
        }
        data = map_entry(storage_spill(n->storage)->log, state->searched + 1, entry->term, sealed, state);

        /* Leave `searched` where it is, so that the next call tries this entry again. */
        if (data == NULL) {
            return;
        }
        scratch_give_back(&sealed->scratch, part->data);
        part->data = (uint8_t *)data + (v.body - (const uint8_t *)entry->buf.base);
        part->in_log = true;
    }
}
