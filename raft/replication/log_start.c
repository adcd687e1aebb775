/* After a restart the database file is at some version, and the entries up to the one that made it are in the file. The
 * `member` file may name that entry. Otherwise it is found by repeating the parent check from the last snapshot on. */
#include "raft/replication/log_start.h"

#include "raft/core/state.h"
#include "raft/replication/applier_impl.h"
#include "raft/replication/catalog.h"
#include "raft/replication/named_locks.h"
#include "raft/replication/retention.h"
#include "raft/storage/descriptor.h"
#include "raft/storage/log.h"
#include "vfs/store/commit_time.h"

/* Follow the rule through the log from `head` on: the index of the entry that makes version `want`, 0 if none does. */
static int find_version(struct replica *r, struct vid head, const struct vid *want, raft_index after, raft_index start,
    const struct raft_entry *entries, size_t n_entries, raft_index *found, struct err *e)
{
    struct stream stream = {.next_chunk = 0};
    bool is_past_gap = false;

    *found = 0;
    for (size_t i = 0; i < n_entries; i++) {
        struct envelope v;
        struct entry entry;
        struct err why;

        is_past_gap = is_past_gap || (start + i > after && log_is_gap(&entries[i]));
        if (start + i <= after || entries[i].type != RAFT_COMMAND) {
            continue;
        }
        retention_count(r->node, entries[i].buf.len);
        if (envelope_read(entries[i].buf.base, entries[i].buf.len, &v, &why) != DUST_OK ||
            (v.kind == ENVELOPE_CHUNK && entry_decode(v.body, v.len, &entry, &why) != DUST_OK)) {
            return err_set(e, why.code, "entry %llu of the log in %s/raft: %s", (unsigned long long)(start + i),
                r->db->dir, why.text);
        }
        if (v.kind != ENVELOPE_CHUNK || v.database != r->id) {
            continue;
        }
        if (is_past_gap && *found == 0 && vid_equal(&entry.id, want)) {
            head = entry.parent; /* the file has this transaction, so it took effect */
        }
        if (chain_step(&head, &stream, &entry) && vid_equal(&head, want)) {
            *found = start + i;
        }
    }
    return DUST_OK;
}

/* The index that goes with the version that app.db is at, as far as it is noted; 0: it is not. */
static raft_index noted_index(struct file_note note, const struct vid *id)
{
    return vid_equal(id, &note.version) ? note.index : vid_equal(id, &note.prior_version) ? note.prior_index : 0;
}

/* At the first start: did the last checkpoint bring app.db to another version than the one that it has? */
static bool was_elsewhere(const struct replica *r, const struct vid *file)
{
    const struct node *n = r->node;

    return !n->accepted && !vid_none(&n->opt.checkpointed) && !vid_equal(&n->opt.checkpointed, file);
}

/* … and to a later one? Then a backup was copied over it. Replaying the log would silently undo that. */
static bool is_rolled_back(struct replica *r, const struct vid *file, raft_index after, raft_index start,
    const struct raft_entry *entries, size_t n_entries)
{
    raft_index found = 0;

    if (was_elsewhere(r, file) && !vid_none(file)) {
        find_version(r, *file, &r->node->opt.checkpointed, after, start, entries, n_entries, &found, NULL);
        retention_reset(r->node);
    }
    return found != 0;
}

/* Commit times go on from the newest one in the log, and are recorded if the last transaction has one. */
static void find_newest_time(struct replica *r, const struct raft_entry *entries, size_t n_entries)
{
    bool is_last = true;
    struct envelope v;
    struct entry entry;

    for (const struct raft_entry *e = entries + n_entries; e != entries;) {
        e--;
        if (e->type != RAFT_COMMAND || envelope_read(e->buf.base, e->buf.len, &v, NULL) != DUST_OK ||
            v.kind != ENVELOPE_CHUNK || !entry_peek(v.body, v.len, &entry) || entry.part != 0 ||
            (v.database != 0 && entry.time_us == 0)) { /* an import has no time */
            continue;
        }
        if (entry.time_us != 0) {
            commit_time_note(r->db->store, entry.time_us);
            commit_time_enable(r->db->store, is_last);
            return;
        }
        is_last = false;
    }
}

int log_start_find(struct replica *r, const struct raft_snapshot *snapshot, raft_index start,
    const struct raft_entry *entries, size_t n_entries, struct err *e)
{
    struct node *n = r->node;
    struct applier *a = r->applier;
    char want[VID_HEX_SIZE], have[VID_HEX_SIZE];
    struct descriptor descriptor;
    struct head_info file;
    struct vid head;
    raft_index after = 0;
    int rv;

    store_agreed(r->db->store, &file);
    a->skip_until = 0;
    retention_reset(n);
    a->heads.n = 0;
    r->row = catalog_find(n, r->id);
    if (n_entries != 0) {
        find_newest_time(r, entries, n_entries);
    }
    named_locks_begin(n, &n->self.cluster, NULL, 0);
    if (n->opt.mode == NODE_JOIN) {
        return DUST_OK; /* nothing yet: a snapshot will be installed first */
    }
    if (snapshot != NULL) {
        rv = snapshot->n_bufs == 1 ? descriptor_read(snapshot->bufs[0].base, snapshot->bufs[0].len, &descriptor)
                                   : DUST_CORRUPT;
        if (rv != DUST_OK) {
            return err_set(e, rv,
                "the snapshot in %s/raft is not a dust snapshot, or was written by a newer version of dust",
                r->db->dir);
        }
        if (!vid_equal(&descriptor.cluster, &n->self.cluster)) {
            return err_set(e, DUST_CORRUPT,
                "the log in %s/raft and the file %s/member belong to different clusters. Restore the matching files. "
                "Or, if the rest of the cluster is healthy, run dust_remove(id) on another member, delete this "
                "database and its data directory, and join again",
                r->db->dir, r->db->dir);
        }
        named_locks_begin(n, &descriptor.id, descriptor.locks, descriptor.locks_len);
        head = descriptor.id;
        after = snapshot->index;
    } else if (n->opt.mode == NODE_BOOTSTRAP || (file.n_pages == 0 && n_entries == 0)) {
        return DUST_OK; /* nothing here yet */
    } else {
        head = n->self.cluster; /* the version of a cluster's first database has the cluster's id */
    }
    if (r->row != NULL) { /* node/salvage.c reads an added database as if it were the first */
        head = r->row->saved;
        after = r->row->saved_until;
        file.id = file.n_pages != 0 ? file.id : catalog_seed(&n->self.cluster, r->id);
    }
    if (n->opt.refetch && file.n_pages == 0) {
        a->skip_until = after; /* what is fetched has to be at least as new as the log's start */
        applier_set_lost(r);
        return DUST_OK;
    }
    if (is_rolled_back(r, &file.id, after, start, entries, n_entries)) {
        return err_set(e, DUST_REPLACED, "it is an older copy");
    }
    a->skip_until = noted_index(replica_note(r), &file.id);
    if (a->skip_until != 0 && a->skip_until >= after) {
        heads_begin(&a->heads, a->skip_until, &file.id);
        return DUST_OK;
    }
    rv = find_version(r, head, &file.id, after, start, entries, n_entries, &a->skip_until, e);
    if (rv != DUST_OK) {
        return rv;
    }
    if (a->skip_until != 0 || vid_equal(&file.id, &head)) {
        heads_begin(&a->heads, a->skip_until != 0 ? a->skip_until : after, &file.id);
        return DUST_OK;
    }
    if (file.n_pages == 0 ? snapshot != NULL : was_elsewhere(r, &file.id)) {
        return err_set(
            e, DUST_REPLACED, file.n_pages == 0 ? "it is empty" : "it is an older copy, or from another cluster");
    }
    return err_set(e, DUST_CORRUPT,
        "%s is at version %s, which the log in %s/raft does not lead to (it starts at %s): the database or its data "
        "directory was replaced. Restore the matching files. Or, if the rest of the cluster is healthy, run "
        "dust_remove(id) on another member, delete this database and its data directory, and join again",
        r->db->path, vid_hex(&file.id, want), r->db->dir, vid_hex(&head, have));
}

static raft_index search_log(const struct node *n, const struct catalog_row *row, const struct vid *file)
{
    raft_index offset = inside_offset(&n->raft), last = inside_last_index(&n->raft);
    struct stream stream = {.next_chunk = 0};
    struct vid head = row->saved;

    for (raft_index i = (row->saved_until > offset ? row->saved_until : offset) + 1; i <= last; i++) {
        const struct raft_entry *entry = inside_entry(&n->raft, i);
        struct envelope v;
        struct entry chunk;

        if (entry != NULL && entry->type == RAFT_COMMAND &&
            envelope_is_chunk_of(entry->buf.base, entry->buf.len, row->listing.id, &v) &&
            entry_peek(v.body, v.len, &chunk) && chain_step(&head, &stream, &chunk) && vid_equal(&head, file)) {
            return i;
        }
    }
    return 0;
}

raft_index log_start_locate(
    const struct node *n, const struct catalog_row *row, struct file_note note, const struct vid *file)
{
    const struct listing *l = &row->listing;
    raft_index noted = noted_index(note, file);
    raft_index known = vid_equal(file, &l->head) ? l->index : vid_equal(file, &l->born) ? l->born_index : 0;

    known = noted > known ? noted : known;
    if (known > row->saved_until) {
        return known;
    }
    if (vid_equal(file, &row->saved)) {
        return row->saved_until;
    }
    return n->running && !n->stopping ? search_log(n, row, file) : 0;
}
