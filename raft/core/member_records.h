/* member_records - arrays of MAX_MEMBERS records, each with the `id` of the member that it is about. The node's thread. */
#ifndef DUST_RAFT_CORE_MEMBER_RECORDS_H
#define DUST_RAFT_CORE_MEMBER_RECORDS_H

#include <stddef.h>
#include <string.h>

#include "raft/core/state.h"

/* For the macros below. `ids` is the first record's id. With `n`, it looks for an id that the node does not know. */
static inline void *member_records_search(const struct node *n, void *records, size_t size, const void *ids, raft_id id)
{
    for (size_t at = 0; at < MAX_MEMBERS * size; at += size) {
        raft_id found = *(const raft_id *)((const char *)ids + at);

        if (n != NULL ? !node_knows(n, found) : found == id) {
            return (char *)records + at;
        }
    }
    return NULL;
}

/* For ADD_RECORD. */
static inline void *member_records_add(const struct node *n, void *records, size_t size, const void *ids, raft_id id)
{
    char *record = member_records_search(NULL, records, size, ids, id);

    if (record == NULL && (record = member_records_search(n, records, size, ids, 0)) != NULL) {
        memset(record, 0, size);
        memcpy(record + ((const char *)ids - (char *)records), &id, sizeof id);
    }
    return record;
}

/* The member's record, or NULL. */
#define MEMBER_RECORD(records, member)                                                                                 \
    ((__typeof__(&(records)[0]))member_records_search(NULL, records, sizeof *(records), &(records)->id, member))

/* The first record that no present member has, or NULL if the table is full. */
#define VACANT_RECORD(n, records)                                                                                      \
    ((__typeof__(&(records)[0]))member_records_search(n, records, sizeof *(records), &(records)->id, 0))

/* The member's record. If it has none, it gets a vacant one, which is cleared. NULL: the table is full. */
#define ADD_RECORD(n, records, member)                                                                                 \
    ((__typeof__(&(records)[0]))member_records_add(n, records, sizeof *(records), &(records)->id, member))

#endif
