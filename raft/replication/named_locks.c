#include "raft/replication/named_locks.h"

#include <stdlib.h>

#include "vfs/store/lock_tokens.h"

struct named_locks {
    struct lock_table table;
    struct vid version; /* that it belongs to */
    raft_index index;   /* of the last entry that was looked at */
    bool is_in_use, is_published;

    struct vid pending; /* a skipped transaction on `version` whose last chunk is still to come */
    uint32_t next_chunk;
};

struct named_locks *named_locks_new(void)
{
    return calloc(1, sizeof(struct named_locks));
}

static bool is_current(struct node *n, struct head_info *head)
{
    store_agreed(n->db->store, head);
    return !vid_none(&head->id) && vid_equal(&head->id, &n->named_locks->version);
}

void named_locks_publish(struct node *n)
{
    struct named_locks *l = n->named_locks;
    struct head_info head;

    if (!l->is_in_use || !is_current(n, &head)) {
        return;
    }
    if (!l->is_published) {
        lock_tokens_set(n->db->store, &l->table);
        l->is_published = true;
    }
    lock_tokens_confirm(n->db->store, head.seq);
}

static void move_to(struct node *n, const struct vid *version, const uint8_t *table, size_t len)
{
    struct named_locks *l = n->named_locks;

    l->version = *version;
    l->pending = (struct vid){{0}};
    if (len != 0) {
        (void)lock_table_decode(table, len, &l->table);
        l->is_in_use = true;
        l->is_published = false;
    }
    named_locks_publish(n);
}

void named_locks_begin(struct node *n, const struct vid *version, const uint8_t *table, size_t len)
{
    n->named_locks->table.n = 0;
    n->named_locks->index = 0;
    n->named_locks->is_published = false;
    move_to(n, version, table, len);
}

void named_locks_applied(struct node *n, raft_index index, const struct entry *last)
{
    n->named_locks->index = index;
    move_to(n, &last->id, last->locks, last->locks_len);
}

/* The same rules as apply_part in applier.c. */
void named_locks_skipped(struct node *n, raft_index index, const void *bytes, size_t len)
{
    struct named_locks *l = n->named_locks;
    struct entry entry = {.locks_len = 0};

    if (index <= l->index || !entry_peek(bytes, len, &entry)) {
        return;
    }
    l->index = index;
    if (entry.part == 0) {
        l->pending = vid_equal(&entry.parent, &l->version) ? entry.id : (struct vid){{0}};
        l->next_chunk = 0;
    }
    if (!vid_equal(&entry.id, &l->pending) || entry.part > l->next_chunk) {
        l->pending = (struct vid){{0}};
    } else if (entry.part == l->next_chunk && entry.last) {
        if (entry.part == 0) { /* only a transaction of one chunk has a table */
            (void)entry_decode(bytes, len, &entry, NULL);
        }
        move_to(n, &entry.id, entry.locks, entry.locks_len);
    } else if (entry.part == l->next_chunk) {
        l->next_chunk++;
    }
}

bool named_locks_in_use(const struct node *n)
{
    return n->named_locks->is_in_use;
}

const struct lock_table *named_locks_current(struct node *n)
{
    struct head_info head;

    return is_current(n, &head) ? &n->named_locks->table : NULL;
}

size_t named_locks_encode(const struct node *n, uint8_t out[LOCK_TABLE_BYTES_MAX])
{
    return named_locks_in_use(n) ? lock_table_encode(&n->named_locks->table, out) : 0;
}
