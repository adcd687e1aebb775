/* After a restart the database file is at some version, and the entries up to the one that made it are in the file. The
 * `member` file may name that entry. Otherwise it is found by repeating the parent check from the last snapshot on. */
#include "raft/replication/log_start.h"

#include "raft/core/state.h"
#include "raft/identity/database_name.h"
#include "raft/replication/applier_impl.h"
#include "raft/replication/catalog.h"
#include "raft/replication/named_locks.h"
#include "raft/replication/retention.h"
#include "raft/storage/descriptor.h"
#include "raft/storage/log.h"
#include "vfs/store/commit_time.h"

/* The entries were loaded from disk. Those after the index `after` lead on from the version `head`. */
struct loaded_log {
    const struct raft_entry *entries;
    size_t n_entries;
    raft_index start; /* entries[0] has this index */
    raft_index after;
    struct vid head;
    bool has_snapshot;
};

/* Counts the entries up to the index `after`. */
static size_t count_skipped(const struct loaded_log *log)
{
    size_t count = 0;

    while (count < log->n_entries && log->start + count <= log->after) {
        count++;
    }
    return count;
}

/* Fills *chunk only if the envelope holds one. */
static int decode_command(const struct raft_buffer *buf, struct envelope *v, struct entry *chunk, struct err *e)
{
    int rv = envelope_read(buf->base, buf->len, v, e);

    if (rv != DUST_OK || v->kind != ENVELOPE_CHUNK) {
        return rv;
    }
    return entry_decode(v->body, v->len, chunk, e);
}

/* Moves *head on by one chunk. Returns true if the chunk completes the version `want`. */
static bool step_towards(
    const struct vid *want, struct vid *head, struct stream *stream, const struct entry *chunk, bool may_lack_parent)
{
    bool is_applied;

    if (may_lack_parent && vid_equal(&chunk->id, want)) {
        *head = chunk->parent; /* the file has this transaction, so it was applied */
    }
    is_applied = chain_step(head, stream, chunk);
    return is_applied && vid_equal(head, want);
}

/* Repeats the parent check from `head` on. *found is the index of the entry that makes `want`, or 0 if none does. */
static int find_version(struct replica *r, const struct loaded_log *log, struct vid head, const struct vid *want,
    raft_index *found, struct err *e)
{
    struct stream stream = {.next_chunk = 0};
    bool is_past_gap = false;

    *found = 0;
    for (size_t i = count_skipped(log); i < log->n_entries; i++) {
        const struct raft_entry *entry = &log->entries[i];
        raft_index index = log->start + i;
        struct envelope v;
        struct entry chunk;
        struct err why;
        bool is_reached;
        int rv;

        is_past_gap = is_past_gap || log_is_gap(entry);
        if (entry->type != RAFT_COMMAND) {
            continue;
        }

        /* The loop runs to the end of the log even after a match, because it also measures the log. */
        retention_count(r->node, entry->buf.len);
        rv = decode_command(&entry->buf, &v, &chunk, &why);
        if (rv != DUST_OK) {
            return err_set(
                e, why.code, "entry %llu of the log in %s/raft: %s", (unsigned long long)index, r->db->dir, why.text);
        }
        if (v.kind != ENVELOPE_CHUNK || v.database != r->id) {
            continue;
        }

        /* The parent may have been in a gap of the log, so after one the wanted version is recognised by its id
         * alone. */
        is_reached = step_towards(want, &head, &stream, &chunk, is_past_gap && *found == 0);
        if (is_reached) {
            *found = index;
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

/* Does the log lead from the file's version to that of the last checkpoint? Then a backup was copied over the file, and
 * replaying the log would silently undo that. */
static bool is_rolled_back(struct replica *r, const struct vid *file, const struct loaded_log *log)
{
    raft_index found = 0;

    if (was_elsewhere(r, file) && !vid_none(file)) {
        find_version(r, log, *file, &r->node->opt.checkpointed, &found, NULL);
        retention_reset(r->node);
    }
    return found != 0;
}

/* Has the commit times go on from the newest one in the log. */
static void find_newest_time(struct replica *r, const struct raft_entry *entries, size_t n_entries)
{
    struct envelope v;
    struct entry entry;

    for (const struct raft_entry *e = entries + n_entries; e != entries;) {
        e--;
        if (e->type != RAFT_COMMAND || envelope_read(e->buf.base, e->buf.len, &v, NULL) != DUST_OK ||
            v.kind != ENVELOPE_CHUNK || !entry_peek(v.body, v.len, &entry) || entry.part != 0) {
            continue;
        }
        if (entry.time_us != 0) { /* an import has no time */
            commit_time_note(r->db->store, entry.time_us);
            return;
        }
    }
}

/* Checks that the Raft snapshot is this cluster's, and has the log and the named locks go on from it. */
static int begin_at_snapshot(
    struct replica *r, const struct raft_snapshot *snapshot, struct loaded_log *log, struct err *e)
{
    struct node *n = r->node;
    struct descriptor descriptor;
    int rv = DUST_CORRUPT;

    if (snapshot->n_bufs == 1) {
        rv = descriptor_read(snapshot->bufs[0].base, snapshot->bufs[0].len, &descriptor);
    }
    if (rv != DUST_OK) {
        return err_set(e, rv,
            "the snapshot in %s/raft is not a dust snapshot, or was written by a newer version of dust", r->db->dir);
    }
    if (!vid_equal(&descriptor.cluster, &n->self.cluster)) {
        return err_set(e, DUST_CORRUPT,
            "the log in %s/raft and the file %s/member belong to different clusters. Restore the matching files. "
            "Or, if the rest of the cluster is healthy, run dust_remove(id) on another member, delete this "
            "database and its state directory, and join again",
            r->db->dir, r->db->dir);
    }
    named_locks_begin(n, &descriptor.id, descriptor.locks, descriptor.locks_len);
    log->head = descriptor.id;
    log->after = snapshot->index;
    log->has_snapshot = true;
    return DUST_OK;
}

/* Explains why the log does not lead to the file's version. */
static int refuse_file(
    const struct replica *r, const struct loaded_log *log, const struct head_info *file, struct err *e)
{
    char want[VID_HEX_SIZE], have[VID_HEX_SIZE];
    bool is_empty = file->n_pages == 0;

    if (is_empty && log->has_snapshot) {
        return err_set(e, DUST_REPLACED, "it is empty");
    }
    if (!is_empty && was_elsewhere(r, &file->id)) {
        return err_set(e, DUST_REPLACED, OLDER_COPY_TEXT);
    }
    return err_set(e, DUST_CORRUPT,
        "%s is at version %s, which the log in %s/raft does not lead to (it starts at %s): the database or its state "
        "directory was replaced. Restore the matching files. Or, if the rest of the cluster is healthy, run "
        "dust_remove(id) on another member, delete this database and its state directory, and join again",
        r->db->path, vid_hex(&file->id, want), r->db->dir, vid_hex(&log->head, have));
}

/* Tells the applier which entries the file holds already. */
static int skip_to_file(struct replica *r, const struct loaded_log *log, const struct head_info *file, struct err *e)
{
    struct applier *a = r->applier;
    bool is_older_copy = is_rolled_back(r, &file->id, log);

    if (is_older_copy) {
        return err_set(e, DUST_REPLACED, "it is an older copy");
    }

    /* The note saves a search, and is the only source for a version that came with a snapshot transfer. */
    a->skip_until = noted_index(replica_note(r), &file->id);
    if (a->skip_until == 0 || a->skip_until < log->after) {
        int rv = find_version(r, log, log->head, &file->id, &a->skip_until, e);

        if (rv != DUST_OK) {
            return rv;
        }
    }
    if (a->skip_until != 0) {
        heads_begin(&a->heads, a->skip_until, &file->id);
        return DUST_OK;
    }

    /* No entry has made the version, so it has to be the one at which the log begins. */
    if (vid_equal(&file->id, &log->head)) {
        heads_begin(&a->heads, log->after, &file->id);
        return DUST_OK;
    }
    return refuse_file(r, log, file, e);
}

/* node/salvage.c reads an added database as if it were the first. Its log goes on from what the catalog has saved. */
static void begin_at_row(const struct replica *r, struct loaded_log *log, struct head_info *file)
{
    log->head = r->row->saved;
    log->after = r->row->saved_until;
    if (file->n_pages == 0) {
        file->id = catalog_seed(&r->node->self.cluster, r->id);
    }
}

/* Works out at a start which entries of the loaded log the database file holds already, and refuses a file that the log
 * does not lead to. */
int log_start_find(struct replica *r, const struct raft_snapshot *snapshot, raft_index start,
    const struct raft_entry *entries, size_t n_entries, struct err *e)
{
    struct loaded_log log = {.entries = entries, .n_entries = n_entries, .start = start};
    struct node *n = r->node;
    struct applier *a = r->applier;
    struct head_info file;
    bool is_new;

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
        return DUST_OK; /* a snapshot will be installed first */
    }

    /* Find the version at which the log begins. A new member has no entries to skip. */
    is_new = n->opt.mode == NODE_BOOTSTRAP || (file.n_pages == 0 && n_entries == 0);
    if (snapshot != NULL) {
        int rv = begin_at_snapshot(r, snapshot, &log, e);

        if (rv != DUST_OK) {
            return rv;
        }
    } else if (is_new) {
        return DUST_OK;
    } else {
        log.head = n->self.cluster; /* the version of a cluster's first database has the cluster's id */
    }
    if (r->row != NULL) {
        begin_at_row(r, &log, &file);
    }
    if (n->opt.refetch && file.n_pages == 0) {
        a->skip_until = log.after; /* what is fetched has to be at least as new as the log's start */
        applier_set_lost(r);
        return DUST_OK;
    }
    return skip_to_file(r, &log, &file, e);
}

/* Repeats the parent check from the row's saved version on. Returns the index of the entry that makes `file`, or 0. */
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

    /* Try the versions whose indexes are on record before searching the log. */
    known = noted > known ? noted : known;
    if (known > row->saved_until) {
        return known;
    }
    if (vid_equal(file, &row->saved)) {
        return row->saved_until;
    }
    return n->running && !n->stopping ? search_log(n, row, file) : 0;
}
