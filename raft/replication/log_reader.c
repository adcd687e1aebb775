/* The log does not say which entries took effect. So this file repeats the parent check of applier.c, starting from
 * the version that the caller names. */
#include "raft/replication/log_reader.h"

#include "raft/core/state.h"
#include "raft/replication/applier.h"
#include "raft/replication/fsm.h"
#include "vfs/format/entry.h"

/* Returns the last index that may be read. After a start the head can be ahead of libraft. The log may be read that far
 * if it is known to be committed. */
static raft_index readable_until(const struct replica *r)
{
    const struct node *n = r->node;
    raft_index in_head = applier_skip_until(r) < n->promise.agreed ? applier_skip_until(r) : n->promise.agreed;

    return in_head > n->raft.last_applied ? in_head : n->raft.last_applied;
}

/* Reads the header of the chunk at this index. False: the entry is not part of a transaction of this database. */
static bool chunk_at(const struct replica *r, raft_index index, struct envelope *v, struct entry *chunk)
{
    const struct raft_entry *entry = inside_entry(&r->node->raft, index);

    return entry != NULL && entry->type == RAFT_COMMAND &&
           envelope_is_chunk_of(entry->buf.base, entry->buf.len, r->id, v) && entry_peek(v->body, v->len, chunk);
}

/* The index at which the transaction that begins at `index` commits; 0 if it is given up, or is not complete yet. */
static raft_index find_last_chunk(const struct replica *r, raft_index index, const struct entry *first)
{
    struct entry chunk = *first;
    struct envelope v;
    uint32_t next = 1;

    for (bool complete = first->last; !complete;) {
        if (++index > readable_until(r)) {
            return 0;
        }
        if (!chunk_at(r, index, &v, &chunk)) {
            continue;
        }
        if (chunk.part == 0 || chunk.part > next || !vid_equal(&chunk.id, &first->id)) {
            return 0;
        }
        if (chunk.part == next) { /* an earlier one was sent twice */
            next++;
            complete = chunk.last;
        }
    }
    return index;
}

/* Finds the record after *at, and moves *at past it. */
static bool next_record(const struct replica *r, struct log_cursor *at, struct log_record *record)
{
    for (raft_index index = at->index + 1; index <= readable_until(r); index++) {
        struct entry chunk;
        struct envelope v;
        raft_index last;

        if (!chunk_at(r, index, &v, &chunk) || chunk.part != at->chunk || !vid_equal(&chunk.parent, &at->head)) {
            continue;
        }

        /* A transaction is handed out only if its last chunk is committed too. */
        last = chunk.part == 0 ? find_last_chunk(r, index, &chunk) : at->pending;
        if (last != 0) {
            *record = (struct log_record){index, last, v.body, (uint32_t)v.len};
            *at = chunk.last ? (struct log_cursor){index, chunk.id, 0, 0, false}
                             : (struct log_cursor){index, at->head, chunk.part + 1, last, false};
            return true;
        }
    }
    return false;
}

/* Do the entries after the cursor end at this version? */
static bool leads_to(const struct replica *r, struct log_cursor at, const struct vid *head)
{
    struct log_record record;

    while (next_record(r, &at, &record)) {
    }
    return vid_equal(&at.head, head);
}

/* Is the head the result of exactly the entries that can be read? */
static bool head_matches_log(const struct replica *r)
{
    return readable_until(r) >= applier_skip_until(r) && !applier_lags(r) && fsm_stuck(r->node) == NULL &&
           !applier_missed_entry(r);
}

/* Copies the committed transactions after a cursor into `out`, or says why the log cannot lead on from there. */
int log_reader_read(struct replica *r, struct log_cursor from, uint8_t *out, size_t *len)
{
    struct node *n = r->node;
    struct log_record record;
    struct head_info head;

    *len = 0;
    store_agreed(r->db->store, &head);
    if (from.chunk == 0 && vid_equal(&from.head, &head.id)) {
        return DUST_OK;
    }

    /* The cursor is beyond what can be read. That is reported only if the head matches the log; otherwise the member
     * cannot tell yet. */
    if (readable_until(r) < (from.chunk != 0 ? from.pending : from.index)) {
        return head_matches_log(r) ? DUST_VOID : DUST_OK;
    }
    if (from.index < inside_offset(&n->raft)) { /* perhaps no transaction was among the compacted entries */
        from.index = inside_offset(&n->raft);
        if (!head_matches_log(r)) {
            return DUST_OK;
        }
        if (from.chunk != 0 || !leads_to(r, from, &head.id)) {
            return DUST_NOTFOUND;
        }
    }
    while (next_record(r, &from, &record) && *len + LOG_RECORD_HEADER + record.len <= LOG_RECORDS_MAX) {
        log_record_put(&record, out + *len);
        *len += LOG_RECORD_HEADER + record.len;
    }

    /* The cursor is not at the head, and no entry follows from it. So it belongs to another history. */
    return *len == 0 && head_matches_log(r) ? DUST_STALE : DUST_OK;
}
