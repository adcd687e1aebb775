/* Which entries of a database took effect can only be told from one of its versions, and an archiver cannot name one for
 * each of thousands. So it gets all entries, and a restore repeats the parent check.
 *
 * Invariant: every member changes from the first database's records to shared ones at the same place, which is after
 * the last transaction that ends before the first create. So it does not matter which member an archiver reads. */
#include "raft/replication/shared_log.h"

#include <stdio.h>
#include <stdlib.h>

#include "raft/core/state.h"
#include "raft/replication/applier.h"
#include "raft/replication/catalog.h"
#include "raft/replication/fsm.h"
#include "raft/replication/log_reader.h"
#include "vfs/format/shared_record.h"
#include "vfs/util/numbers.h"

_Static_assert(1 + DATABASE_NAME_MAX + ENVELOPE_HEAD_SIZE <= SHARED_RECORD_OVERHEAD, "a record has to fit");

/* A member that starts without a leader applies nothing, but it knows how far its log was committed. */
static raft_index last_committed(const struct node *n)
{
    raft_index last = inside_last_index(&n->raft), agreed = n->promise.agreed < last ? n->promise.agreed : last;

    return agreed > n->raft.last_applied ? agreed : n->raft.last_applied;
}

uint64_t shared_log_end(const struct node *n)
{
    raft_index committed = n->running ? last_committed(n) : 0;

    return catalog_position(n) > committed ? catalog_position(n) : committed;
}

/* Returns the data of the entry at this index, or NULL if the entry is one of Raft's own. */
static const struct raft_buffer *command_at(const struct node *n, raft_index index)
{
    const struct raft_entry *entry = inside_entry(&n->raft, index);

    return entry != NULL && entry->type == RAFT_COMMAND ? &entry->buf : NULL;
}

static bool envelope_at(const struct node *n, raft_index index, struct envelope *v)
{
    const struct raft_buffer *buf = command_at(n, index);

    return buf != NULL && envelope_read(buf->base, buf->len, v, NULL) == DUST_OK;
}

/* The renames that lie between some records and the catalog's position. */
struct renames {
    raft_index *at; /* ascending. NULL unless `n` is 0: memory has run out */
    size_t n;
};

/* Counts those after `index` up to `last`. `out` may be NULL. */
static size_t find_renames(const struct node *n, raft_index index, raft_index last, raft_index *out)
{
    struct envelope v;
    size_t count = 0;

    while (++index <= last) {
        if (envelope_at(n, index, &v) && v.kind == ENVELOPE_RENAME) {
            if (out != NULL) {
                out[count] = index;
            }
            count++;
        }
    }
    return count;
}

/* Lists the renames that name_at needs for the entries after this index. The caller frees `at`. */
static struct renames renames_after(const struct node *n, raft_index index)
{
    raft_index position = catalog_position(n), from = index < position ? index : position;
    struct renames all = {.n = find_renames(n, from, shared_log_end(n), NULL)};

    all.at = all.n != 0 ? calloc(all.n, sizeof *all.at) : NULL;
    if (all.at != NULL) {
        find_renames(n, from, shared_log_end(n), all.at);
    }
    return all;
}

/* Applies the rename at this index to a database's name, or undoes it. If a directory was merged into one that had
 * databases, undoing that moves those too. Then the history shows a wrong name for what they wrote just before. A
 * restore takes no name of an added database from here. */
static void follow_rename(const struct node *n, raft_index index, bool undoes, uint64_t database, char *name)
{
    struct renaming r, back;
    struct envelope v;

    if (!envelope_at(n, index, &v) || (v.database != 0 && v.database != database) || !renaming_read(&v, &r)) {
        return;
    }
    back = r;
    memcpy(back.from, r.to, sizeof back.from);
    memcpy(back.to, r.from, sizeof back.to);
    renaming_apply(undoes ? &back : &r, name, name);
}

/* Returns the name that the entry's database had just before the entry, however long ago that was. It may be in
 * `room`. */
static const char *name_at(const struct node *n, raft_index index, const char *first, const struct renames *renames,
    char room[DATABASE_NAME_MAX + 1])
{
    raft_index position = catalog_position(n);
    const struct catalog_row *row;
    struct envelope v;

    if (!envelope_at(n, index, &v) || v.kind == ENVELOPE_CREATE || v.database == 0) {
        return first;
    }
    row = catalog_find(n, v.database);
    if (row == NULL || (renames->n != 0 && renames->at == NULL)) {
        return "";
    }

    /* Start from the catalog's name. Undo the renames that it has had since the entry, or apply those that it lacks. */
    snprintf(room, DATABASE_NAME_MAX + 1, "%s", row->listing.name);
    for (size_t i = renames->n; i-- > 0 && renames->at[i] >= index;) {
        if (renames->at[i] <= position) {
            follow_rename(n, renames->at[i], true, v.database, room);
        }
    }
    for (size_t i = 0; i < renames->n && renames->at[i] < index; i++) {
        if (renames->at[i] > position) {
            follow_rename(n, renames->at[i], false, v.database, room);
        }
    }
    return room;
}

/* Writes the committed entries after this index as shared records, for as long as they fit into LOG_RECORDS_MAX. */
static void copy_after(const struct node *n, raft_index index, const char *first, uint8_t *out, size_t *len)
{
    raft_index last = last_committed(n);
    struct renames renames = renames_after(n, index);
    char room[DATABASE_NAME_MAX + 1];

    for (*len = 0; ++index <= last;) {
        const struct raft_buffer *buf = command_at(n, index);
        const char *name = name_at(n, index, first, &renames, room);
        struct shared_record r = {name, strlen(name), buf != NULL ? buf->base : NULL, buf != NULL ? buf->len : 0};

        if (*len + shared_record_size(&r) > LOG_RECORDS_MAX) {
            break;
        }
        shared_record_put(index, &r, out + *len);
        *len += shared_record_size(&r);
    }
    free(renames.at);
}

/* Does the last command up to the cursor differ from the one that the archiver has? False if that cannot be told. */
static bool contradicts(const struct node *n, const struct log_cursor *at)
{
    for (raft_index index = at->index; !vid_none(&at->head) && index > inside_offset(&n->raft); index--) {
        const struct raft_buffer *buf = command_at(n, index);

        if (buf != NULL) {
            struct vid mark = shared_record_mark(buf->base, buf->len);

            return !vid_equal(&mark, &at->head);
        }
    }
    return false;
}

/* ---- the change ---- */

/* Returns the index of the first committed entry after this one that creates a database, or 0. */
static raft_index find_create_after(const struct node *n, raft_index index)
{
    struct envelope v;

    for (raft_index last = last_committed(n); ++index <= last;) {
        if (envelope_at(n, index, &v) && v.kind == ENVELOPE_CREATE) {
            return index;
        }
    }
    return 0;
}

/* The bytes of those records whose transactions end before this index. */
static size_t length_before(const uint8_t *records, size_t len, raft_index index)
{
    struct log_record r;
    size_t kept = 0;

    for (size_t at = 0; log_record_get(records, len, &at, &r) && r.transaction_index < index;) {
        kept = at;
    }
    return kept;
}

/* Reads for an archiver that still gets the first database's records, although the cluster has added a database. It
 * gets those up to the first create, and shared records after that. */
static int read_up_to_change(struct node *n, struct log_cursor from, const char *first, uint8_t *out, size_t *len)
{
    raft_index offset = inside_offset(&n->raft), after = from.index > offset ? from.index : offset;
    raft_index create = find_create_after(n, after);
    struct head_info head;
    bool is_in_history;
    int rv;

    if (catalog_size(n) != 0 ? catalog_at(n, 0)->listing.id <= after
                             : create == 0 && catalog_position(n) <= last_committed(n)) {
        return DUST_NOTFOUND; /* the first create has been compacted away */
    }
    rv = log_reader_read(n->replicas, from, out, len);
    if (rv != DUST_OK || create == 0) {
        return rv;
    }

    /* Change to shared records only when no earlier transaction is left, and the cursor is known to be in this
     * history. */
    store_agreed(n->db->store, &head);
    is_in_history = *len != 0 || vid_equal(&from.head, &head.id);
    *len = length_before(out, *len, create);
    if (*len == 0 && is_in_history) {
        copy_after(n, after, first, out, len);
    }
    return DUST_OK;
}

/* Copies the log after an archiver's cursor: as the first database's records until the cluster adds another, and as
 * shared records from then on. */
int shared_log_read(struct node *n, struct log_cursor from, const char *first, uint8_t *out, size_t *len)
{
    *len = 0;
    if (!from.is_shared) {
        return catalog_in_use(n) ? read_up_to_change(n, from, first, out, len)
                                 : log_reader_read(n->replicas, from, out, len);
    }

    /* The catalog can be ahead of the log, after a snapshot. The cursor is beyond this member only if it is beyond
     * both. */
    if (last_committed(n) < from.index) {
        return catalog_position(n) < from.index ? DUST_VOID : DUST_OK;
    }
    if (from.index < inside_offset(&n->raft)) {
        return DUST_NOTFOUND;
    }
    if (contradicts(n, &from)) {
        return DUST_STALE;
    }
    copy_after(n, from.index, first, out, len);
    return DUST_OK;
}

/* ---- where a snapshot begins ---- */

/* The index of the newest first chunk of this database, which begins the transaction that is arriving. 0: none. */
static raft_index find_first_chunk(const struct node *n, uint64_t database)
{
    for (raft_index index = n->raft.last_applied; index > inside_offset(&n->raft); index--) {
        struct envelope v;
        struct entry chunk;

        if (envelope_at(n, index, &v) && v.kind == ENVELOPE_CHUNK && v.database == database &&
            entry_peek(v.body, v.len, &chunk) && chunk.part == 0) {
            return index;
        }
    }
    return 0;
}

/* Finds a recent index that lies inside no unfinished transaction, so that an archive's log can begin there. False: the
 * member cannot tell yet. */
bool shared_log_start(const struct node *n, uint64_t *index)
{
    raft_index next = n->raft.last_applied + 1;

    if (catalog_position(n) != n->raft.last_applied || applier_lags(n->replicas) || fsm_stuck(n) != NULL) {
        return false;
    }

    /* Go back to before the first chunk of every transaction that is still arriving. */
    if (applier_is_assembling(n->replicas)) {
        next = least(next, find_first_chunk(n, 0));
    }
    for (unsigned i = 0; i < catalog_size(n); i++) {
        const struct catalog_row *row = catalog_at(n, i);

        if (!vid_none(&row->stream.id)) {
            next = least(next, find_first_chunk(n, row->listing.id));
        }
    }
    *index = next - 1;
    return next != 0;
}
