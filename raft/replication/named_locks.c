#include "raft/replication/named_locks.h"

#include <assert.h>
#include <stdlib.h>

#include "raft/replication/chain.h"
#include "raft/replication/proposer.h"
#include "vfs/store/lock_tokens.h"

struct named_locks {
    struct lock_table table;
    struct vid version; /* that it belongs to */
    raft_index index;   /* of the last entry that was looked at */
    bool is_in_use;
    uint64_t changes; /* counts the tables, for replica.locks_shown */

    struct stream stream;

    struct lock_table proposed; /* on the leader: the newest one that it has proposed */
    bool has_proposed;
};

struct named_locks *named_locks_new(void)
{
    return calloc(1, sizeof(struct named_locks));
}

/* Does the table belong to the first database's head? Copies that head to *head. */
static bool is_current(struct node *n, struct head_info *head)
{
    store_agreed(n->db->store, head);
    return !vid_none(&head->id) && vid_equal(&head->id, &n->named_locks->version);
}

/* Copies the table of locks into the page store of each awake database, where the processes that commit check their
 * tokens. */
void named_locks_publish(struct node *n)
{
    struct named_locks *l = n->named_locks;
    struct head_info head;

    if (!l->is_in_use || !is_current(n, &head)) {
        return;
    }
    FOR_EACH_REPLICA (r, n) {
        if (r->id != 0 && !n->is_caught_up) {
            return; /* a grant may be missing */
        }
        if (r->locks_shown != l->changes) {
            lock_tokens_set(r->db->store, &l->table);
            r->locks_shown = l->changes;
        }
        lock_tokens_confirm(r->db->store, r->id == 0 ? head.seq : UINT64_MAX);
    }
}

static void take_table(struct named_locks *l, const uint8_t *table, size_t len)
{
    if (len != 0) {
        (void)lock_table_decode(table, len, &l->table);
        l->is_in_use = true;
        l->changes++;
    }
}

void named_locks_begin(struct node *n, const struct vid *version, const uint8_t *table, size_t len)
{
    struct named_locks *l = n->named_locks;

    l->table.n = 0;
    l->index = 0;
    l->changes++;
    l->version = *version;
    l->stream = (struct stream){.next_chunk = 0};
    take_table(l, table, len);
    named_locks_publish(n);
}

/* Repeats the parent check on a committed chunk of the first database, and takes over its table of locks if it
 * passes. */
void named_locks_follow(struct node *n, raft_index index, const void *bytes, size_t len)
{
    struct named_locks *l = n->named_locks;
    struct entry entry;

    if (index <= l->index || !entry_peek(bytes, len, &entry)) {
        return;
    }
    l->index = index;
    if (chain_step(&l->version, &l->stream, &entry)) {
        take_table(l, entry.locks, entry.locks_len); /* only a transaction of one chunk has a table */
        named_locks_publish(n);
    }
}

void named_locks_proposed(struct node *n, const struct entry *entry)
{
    struct named_locks *l = n->named_locks;

    assert(entry == NULL || proposer_ready(n));
    if (entry == NULL) {
        l->has_proposed = false;
    } else if (entry->locks_len != 0) {
        (void)lock_table_decode(entry->locks, entry->locks_len, &l->proposed);
        l->has_proposed = true;
    }
}

enum token_state named_locks_judge(const struct node *n, uint64_t token)
{
    const struct named_locks *l = n->named_locks;

    assert(proposer_ready(n)); /* otherwise `proposed` may be that of an earlier term */
    if (lock_tokens_table_holds(l->has_proposed ? &l->proposed : &l->table, token)) {
        return TOKEN_HELD;
    }
    return lock_tokens_table_holds(&l->table, token) ? TOKEN_IN_DOUBT : TOKEN_LOST;
}

const struct lock_table *named_locks_current(struct node *n)
{
    struct head_info head;

    return is_current(n, &head) ? &n->named_locks->table : NULL;
}

size_t named_locks_encode(const struct node *n, uint8_t out[LOCK_TABLE_BYTES_MAX])
{
    return n->named_locks->is_in_use ? lock_table_encode(&n->named_locks->table, out) : 0;
}
