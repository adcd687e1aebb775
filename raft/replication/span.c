#include "raft/replication/span.h"

#include "raft/libraft/inside.h"

bool span_add(struct span *s, const struct raft_append_entries *a)
{
    struct raft_append_entries *own = &s->append;
    size_t bytes = s->bytes;

    if (!span_is_empty(s) && (a->term != own->term || a->prev_log_index != own->prev_log_index + own->n_entries)) {
        return false;
    }
    for (unsigned i = 0; i < a->n_entries; i++) {
        bytes += a->entries[i].buf.len;
    }
    if (bytes > SPAN_BYTES_MAX || a->n_entries > SPAN_ENTRIES_MAX - own->n_entries) {
        return false;
    }
    if (span_is_empty(s)) {
        *own = (struct raft_append_entries){.term = a->term, .prev_log_index = a->prev_log_index, .prev_log_term = a->prev_log_term};
    }
    own->n_entries += a->n_entries;
    own->leader_commit = a->leader_commit;
    s->bytes = bytes;
    return true;
}

bool span_message(struct span *s, const struct raft *r, struct raft_entry room[SPAN_ENTRIES_MAX], struct raft_append_entries *out)
{
    struct raft_append_entries a = s->append;

    *s = (struct span){.bytes = 0};
    if (a.n_entries == 0 || r->state != RAFT_LEADER || r->current_term != a.term) {
        return false;
    }
    for (unsigned i = 0; i < a.n_entries; i++) {
        const struct raft_entry *entry = inside_entry(r, a.prev_log_index + 1 + i);

        if (entry == NULL) {
            return false;
        }
        room[i] = *entry;
    }
    *out = a;
    out->entries = room;
    return true;
}
