/* A follower can commit a transaction as soon as it has stored it (early_commit.c), but the leader needs a round trip.
 * Its writers would wait that long each time that the lease comes to them. So the leader treats what the previous holder
 * wrote as it treats the transaction of a client process: it stages the pages, and takes the transaction in among its own.
 *
 *   proposed ──staged here──▶ in flight at two members ──applied, or another takes its place──▶ as any other (submit.c)
 *
 * Invariant: every speculative version is in flight at this member. So the parent of a writer's transaction is sent
 * again with it, even if the member that wrote the parent is gone. The parent check rejects a second copy.
 *
 * Failure cases
 *   - The leader changes: both members send the transaction to the next one.
 *   - A transaction has several chunks, changes a named lock, or is fenced by one, so that a leader may refuse it for
 *     good. Or its pages cannot be read, or memory runs out. It is not staged, and the writers wait for its commit. */
#include "raft/replication/uncommitted.h"

#include <stdlib.h>

#include "raft/core/state.h"
#include "raft/replication/applier.h"
#include "raft/replication/submit.h"
#include "vfs/db/assembly.h"

/* Decodes a transaction of one chunk on top of the speculative head, and stages it as *v. `slot` is for reading the
 * parent. */
static int stage_pages(struct database *db, uint32_t slot, const struct entry *entry, struct version *v)
{
    struct assembly a = {.begun = false};
    struct snap snap;
    struct err e;
    int rv;

    store_pin_head(db->store, slot, &snap);
    rv = assembly_begin(&a, db, &snap, entry, &e);
    if (rv != DUST_OK) {
        store_unpin(db->store, &snap);
        return rv;
    }
    rv = assembly_add(&a, entry, &e);
    if (rv == DUST_OK) {
        rv = assembly_stage(&a, &entry->id, &entry->parent, NULL, v, &e);
    }
    if (rv == DUST_OK) {
        store_set_hosts_own(db->store, v->seq); /* no client process could send it again */
    }
    assembly_drop(&a);
    txn_deinit(&a.txn);
    return rv;
}

/* Stages another member's transaction, and adds it to this member's transactions in flight. False: that is not
 * possible. */
static bool take_in(struct replica *r, uint32_t slot, const struct envelope *chunk)
{
    struct sealed *sealed = calloc(1, sizeof *sealed + sizeof *sealed->parts);
    struct commit *commit = commit_new(submit_request_size());
    struct entry entry;
    struct version v;
    struct err e;
    bool ok = sealed != NULL && commit != NULL && entry_decode(chunk->body, chunk->len, &entry, &e) == DUST_OK &&
              entry.last && entry.part == 0 && entry.locks_len == 0 && entry.token == 0 &&
              entry.page_size == r->db->page_size;

    if (ok) {
        /* Keep a copy of the chunk, because this member has to send it again if the leader changes. */
        *sealed = (struct sealed){.id = entry.id, .parent = entry.parent, .parts = (struct entry_part *)(sealed + 1)};
        ok = sealed_add_copy(sealed, r->db->dir, chunk->body, chunk->len, &e) == DUST_OK;
    }
    if (ok) {
        ok = stage_pages(r->db, slot, &entry, &v) == DUST_OK;
    }
    if (ok) {
        submit_take_over(r, sealed, &v, commit);
    } else {
        sealed_free(sealed);
    }

    /* A commit has two references. No writer waits for this one, and only submit.c has any use for the other. */
    for (int unused = ok ? 1 : 2; commit != NULL && unused > 0; unused--) {
        commit_unref(commit);
    }
    return ok;
}

/* Walks the part of the log that is not applied yet, and stages each transaction that is based on the speculative
 * head. */
void uncommitted_stage(struct replica *r)
{
    const struct raft *raft = &r->node->raft;
    struct head_info head;
    uint32_t slot;

    if (applier_lags(r) || applier_is_assembling(r) || store_slot_take_own(r->db->store, &slot, NULL) != DUST_OK) {
        return;
    }
    store_head(r->db->store, &head);
    for (raft_index i = raft->last_applied + 1; i <= inside_last_index(raft); i++) {
        const struct raft_entry *logged = inside_entry(raft, i);
        struct envelope chunk;
        struct entry entry;

        if (logged->type != RAFT_COMMAND || !envelope_is_chunk_of(logged->buf.base, logged->buf.len, r->id, &chunk) ||
            !entry_peek(chunk.body, chunk.len, &entry) || !vid_equal(&entry.parent, &head.id)) {
            continue;
        }

        /* The later transactions are based on this one, so none of them can be staged without it. */
        if (!entry.last || !take_in(r, slot, &chunk)) {
            break;
        }
        head.id = entry.id;
    }
    store_slot_give(r->db->store, slot);
}
