/* A sleeping database is a row in the catalog, and files that nobody has open. An awake one has a replica.
 *
 *   asleep ──a connection, a fetch, a lease request, an entry, the scrub──▶ opening ──▶ awake, or asleep if that fails
 *   asleep ──import.c reserves it──▶ importing ──▶ asleep
 *   awake ──idle for ASLEEP_AFTER_MS, or least recently used when room is needed──▶ closing ──a last checkpoint──▶ asleep
 *   awake ──dropped, renamed, its file is gone, or the member leaves──▶ closing, and its connections are refused from now on
 *   asleep or closing ──dropped, or the member leaves──▶ its files are made plain ──▶ no row
 *   asleep ──renamed──▶ closing ──one step of the move of its files (replication/name_records.c)──▶ asleep
 *
 * Opening and closing run in the thread pool (task.c). Entries that arrive meanwhile wait in the log.
 *
 * Invariants
 *   - In a pause none is woken or put to sleep without need, because tar fails if a file comes or goes under it.
 *   - A row has at most one task, and stays in the catalog while it has one.
 *   - A name is opened only when the files of dropped and renamed databases of that name are out of the way.
 *   - A database that is in use is never closed to make room. So the limits are on those that nobody uses, and a
 *     database that is waited for is opened as soon as no unused one is left to close.
 *
 * Failure cases
 *   - A database cannot be opened or checkpointed: the row keeps the reason, and it is tried again after RETRY_MS.
 *   - The log does not lead on from its file: if this member has written the file, or it is empty, the pages are fetched
 *     (health/repair.c). Any other file is left alone, and a stand-in is fetched (placement.h).
 *   - Its file is older than its page checksums, or than at the last stop: a backup was put back, which the log must not
 *     undo. It is left alone too.
 *   - In a cluster of one, such a database fails instead, until an open starts over with the file (start_over.c).
 *   - Its file is deleted or replaced while it is awake: it is opened again. In a cluster of one it stays awake, because
 *     its pages are nowhere else, and refuses writes until the file is back or its connections are closed.
 *   - Its head differs from the catalog's: its pages are fetched.
 */
#include "raft/databases/database_cache.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/state.h"
#include "raft/databases/rename_cleanup.h"
#include "raft/databases/replica_parts.h"
#include "raft/databases/task.h"
#include "raft/health/repair.h"
#include "raft/health/scrub.h"
#include "raft/lease/lease_leader.h"
#include "raft/lease/lease_member.h"
#include "raft/replication/applier.h"
#include "raft/replication/catalog.h"
#include "raft/replication/checkpointer.h"
#include "raft/replication/fsm.h"
#include "raft/replication/log_replay.h"
#include "raft/replication/log_start.h"
#include "raft/replication/name_records.h"
#include "raft/replication/named_locks.h"
#include "raft/replication/proposer.h"
#include "raft/replication/renames.h"
#include "raft/replication/submit.h"
#include "raft/transfer/receiver.h"
#include "raft/transfer/sender.h"
#include "vfs/store/commit_time.h"
#include "vfs/util/clock.h"

#ifndef ASLEEP_AFTER_MS /* the simulation has smaller ones */
#define ASLEEP_AFTER_MS 5000U
#define OPEN_SPARE 32U /* beyond this many, unused ones are closed */
#endif
#define GRACE_MS 100U /* from the last use until it may be closed to make room */
#define RETRY_MS 1000U
#define REPORT_MS 60000U   /* until a failure that lasts is logged again */
#define MISPLACED_MS 1000U /* for the transactions in flight to end */
#define START_MS 2000U     /* for the log to be applied, before a dropped database is set aside without its end */
#define SWEEP_TICKS 50U
#define VISIT_PAUSE_MIN_MS 5000U /* between two databases that the scrub visits, at least */

#define OPEN_BACKGROUND                                                                                                \
    (OPEN_SPARE * 3 / 2) /* beyond this many, none is opened to apply entries, while others can be closed */
#define OPEN_MAX (OPEN_SPARE * 7 / 4) /* … nor for anybody else */
#define OPENING_MAX 3U
#define CLOSING_MAX 3U

struct database_cache {
    unsigned n_awake, n_opening, n_closing;
    struct replica *revoked;            /* their connections are still open */
    uint64_t visited_id, next_visit_ms; /* the database that the scrub is or was last at, and when it may go on */

    /* Which awake files are in place. */
    struct work check;
    bool is_checking;
    unsigned n_checked;
    struct replica *checked[OPEN_MAX];
    bool is_lost[OPEN_MAX];
    uint64_t checked_until; /* the highest id of the last check */
};

struct database_cache *database_cache_new(void)
{
    return calloc(1, sizeof(struct database_cache));
}

static bool is_running(const struct node *n)
{
    return n->running && !n->stopping;
}

static bool is_alone(const struct node *n)
{
    return is_running(n) ? n->raft.configuration.n == 1 : member_is_alone(&n->self);
}

/* Is this replica's file the only copy of its pages? Not before its first checkpoint, when all of a database is in the
 * log. */
static bool is_only_copy(const struct replica *r)
{
    struct head_info base;

    if (catalog_is_handed_out(r->node, r->row)) {
        return false; /* its file is in place, and is about to be parked */
    }
    store_base(r->db->store, &base);
    return is_alone(r->node) && !r->is_stand_in && !r->is_replaced && base.n_pages != 0;
}

/* Are the row's files to be made plain, because it is dropped or the member is leaving? */
static bool is_going(const struct node *n, const struct catalog_row *row)
{
    return row->dropped_at != 0 || n->releases_databases;
}

bool database_cache_is_usable(const struct catalog_row *row)
{
    const struct replica *r = row->replica;
    struct head_info base;

    if (r == NULL || r->is_stand_in || r->misplaced_ms != 0 || applier_is_lost(r) || is_going(r->node, row) ||
        row->move != MOVE_IN_PLACE) {
        return false;
    }
    store_base(r->db->store, &base);
    return base.n_pages != 0 && (applier_replay_from(r) == 0 || !is_running(r->node));
}

static void clear_failure(struct catalog_row *row)
{
    free(row->failure);
    row->failure = NULL;
}

/* Keeps the reason why a task on this row has failed, and logs it if it is new or has lasted for REPORT_MS. */
static void note_failure(struct node *n, struct catalog_row *row, const struct err *e)
{
    bool is_new = row->failure == NULL || strcmp(row->failure->text, e->text) != 0;

    if (is_new || node_now(n) - row->reported_ms >= REPORT_MS) {
        /* These usually end in a moment. */
        bool is_passing = is_new && (row->dropped_at != 0 || e->code == DUST_REPLACED);

        row->reported_ms = node_now(n);
        if (e->code != DUST_AGAIN && !is_passing) {
            report_err(&n->db->report, e);
        }
    }
    if (row->failure == NULL) {
        row->failure = malloc(sizeof *row->failure);
    }
    if (row->failure != NULL) {
        *row->failure = *e;
    }
    row->failed_ms = node_now(n);
}

/* Allocates a task for the row, with a copy of what it needs: the thread pool must not read the catalog. NULL: out of
 * memory. */
static struct task *new_task(struct node *n, struct catalog_row *row)
{
    size_t n_name_records = 0;
    struct task *t;

    for (const struct name_record *record = row->name_records; record != NULL; record = record->next) {
        n_name_records++;
    }
    t = calloc(1, sizeof *t + n_name_records * sizeof t->formers[0]);
    if (t != NULL) {
        t->work.data = t;
        t->node = n;
        t->row = row;
        t->place.first = n->db;
        t->place.node = n;
        t->place.cluster = n->self.cluster;
        t->place.listing = row->listing;
        t->place.saved = row->saved;
        t->place.known_until = renames_in_use(n) ? catalog_position(n) : 0;
        t->place.is_dropped = row->dropped_at != 0 && renames_in_use(n);
    }
    return t;
}

#ifndef NDEBUG
static unsigned count_rows(const struct node *n, enum row_state state)
{
    unsigned count = 0;

    for (unsigned i = 0; i < catalog_size(n); i++) {
        count += catalog_at(n, i)->state == state;
    }
    return count;
}
#endif

/* Queues every sleeping database that has work left: a removal, a move, or entries that its file lacks. */
static void sweep(struct node *n)
{
    assert(n->database_cache->n_opening == count_rows(n, ROW_OPENING) &&
           n->database_cache->n_awake == count_rows(n, ROW_AWAKE) &&
           n->database_cache->n_closing == count_rows(n, ROW_CLOSING));
    for (unsigned i = 0; i < catalog_size(n); i++) {
        struct catalog_row *row = catalog_at(n, i);

        if (row->state == ROW_ASLEEP &&
            (is_going(n, row) || row->move != MOVE_IN_PLACE || (row_is_dirty(row) && row_has_content(row)))) {
            catalog_enqueue(n, row, QUEUE_BACKGROUND);
        }
    }
}

/* ---- opening ---- */

static void open_run(struct work *work)
{
    task_open(work->data);
}

/* Copies the member's state to a database that has just woken up. Its reads have yet to catch up. */
static void inherit(struct replica *r)
{
    struct node *n = r->node;
    struct database *db = r->db;

    db->origin = n->self.id;
    db->alone = atomic_load(&n->db->alone);
    commit_time_note(db->store, commit_time_newest(n->db->store));
    turn_refuse(&db->turn, n->refusal);
    r->is_stale = true;
    db->caught_up = false;
}

/* Creates the replica for a database that has been opened, and adds it to the member. Its file holds the log up to
 * `holds_until`, or 0 if the log does not lead on from it. */
static int attach(struct task *t, raft_index holds_until)
{
    struct node *n = t->node;
    struct catalog_row *row = t->row;
    const struct listing *l = &row->listing;
    struct head_info head = {
        .id = t->content.id, .n_pages = t->content.n_pages, .index = holds_until != 0 ? holds_until : row->saved_until};
    struct replica *r;

    if (store_format(t->db->store, l->page_size, &head.id, head.index, head.n_pages, &t->e) != DUST_OK) {
        return t->e.code;
    }
    r = replica_create(n, t->db, l->id);
    if (r == NULL) {
        return err_set(&t->e, DUST_NOMEM, "out of memory");
    }
    *r->label = t->place.label;
    r->noted = r->label->note.version;
    r->is_stand_in = row->has_stand_in = t->place.is_stand_in;
    r->row = row;
    r->next = n->replicas->next;
    n->replicas->next = row->replica = r;
    store_set_applied(r->db->store, head.index);
    store_set_durable(r->db->store, is_running(n) ? n->raft.last_stored : 0, &r->noted);
    applier_init(r);
    applier_begin(r, &head,
        vid_equal(&head.id, &l->head)   ? l->index
        : vid_equal(&head.id, &l->born) ? l->born_index
                                        : head.index);

    /* A lost database has its pages fetched. One whose file has all of its entries needs no replay. */
    if (holds_until == 0) {
        row->saved = catalog_seed(&n->self.cluster, l->id);
        applier_set_lost(r);
    } else if (holds_until >= row->last_entry) {
        applier_replay_to(r, 0);
        (void)applier_follow_log(r);
    }

    /* There may be no leader yet, so apply the entries that are known to be committed. */
    if (is_running(n) && !n->is_caught_up) {
        log_replay_committed(r);
    }
    inherit(r);
    replica_connect(r);
    checkpointer_note_saved(r);
    if (is_running(n)) {
        named_locks_publish(n);
    }

    /* The database was asleep when the leader became ready, so its lease recovery begins now. */
    if (node_is_leader(n) && proposer_ready(n)) {
        lease_leader_ready(r);
    }
    return DUST_OK;
}

static void open_done(struct work *work);

/* Is this version one that the log has after this index? */
static bool is_later(const struct task *t, const struct vid *version, raft_index index)
{
    return !vid_none(version) && log_start_locate(t->node, t->row, t->place.label.note, version) > index;
}

/* Decides whether the file is not the one that this member has last written, but a backup or a stranger's. */
static bool is_another_file(const struct task *t, raft_index holds_until)
{
    if (t->place.is_stand_in || t->content.n_pages == 0) {
        return false;
    }

    /* The file had a later version when the member last stopped. */
    if (!vid_equal(&t->content.id, &t->row->listing.head) && is_later(t, &t->stopped, holds_until)) {
        return true;
    }

    /* The log does not lead on from it. A file that this member has written is kept if others can bring it up to
     * date. */
    if (holds_until == 0) {
        return !t->is_own || t->place.is_alone;
    }

    /* The page checksums follow the file, so a crash can leave them behind it, but never ahead. */
    return is_later(t, &t->written, holds_until);
}

static bool open_again(struct task *t)
{
    task_abandon(t);
    work_queue(&t->node->loop, &t->work, open_run, open_done);
    return true;
}

/* Checks the opened file against the log, and attaches it or sets t->rv. Returns true if the task has begun again. */
static bool finish_opening(struct task *t)
{
    struct node *n = t->node;
    raft_index holds_until = log_start_locate(n, t->row, t->place.label.note, &t->content.id);

    if (node_is_ending(n) || (holds_until == 0 && !is_running(n))) {
        t->rv = err_set(&t->e, DUST_AGAIN, "%s cannot be opened while this member is offline", t->place.path);
    } else if (is_another_file(t, holds_until)) {
        /* Leave that file alone, and open a stand-in. */
        t->place.avoids_own_path = true;
        return open_again(t);
    } else if (!vid_none(&t->written)) {
        /* The checksums are only behind the file, as after a crash. Open it again, and trust its version. */
        t->trusted = t->content.id;
        return open_again(t);
    } else if (holds_until == 0 && is_alone(n)) {
        t->rv = err_set(&t->e, DUST_CORRUPT,
            "%s lacks transactions, and no other member has a copy. Give the database %s up with `dust drop`, and "
            "restore a backup",
            t->place.path, t->row->listing.name);
    } else {
        t->rv = attach(t, holds_until);
    }
    return false;
}

/* Ends an open on the event loop: the row is awake, or asleep with the reason for the failure. */
static void open_done(struct work *work)
{
    struct task *t = work->data;
    struct node *n = t->node;
    struct catalog_row *row = t->row;
    bool had_stand_in = row->has_stand_in;

    if (t->rv == DUST_OK && finish_opening(t)) {
        return;
    }
    n->database_cache->n_opening--;
    if (t->rv == DUST_OK) {
        n->database_cache->n_awake++;
        catalog_set_state(row, ROW_AWAKE);

        /* A visit by the scrub alone is no use, so the database can go back to sleep right after it. */
        row->used_ms = row->is_scrubbed && !row_is_dirty(row) && row->wanted_ms + ASLEEP_AFTER_MS < node_now(n)
                           ? row->used_ms
                           : node_now(n);
        clear_failure(row);
    } else {
        task_abandon(t);
        catalog_set_state(row, ROW_ASLEEP);
        note_failure(n, row, &t->e);
    }
    if (t->rv == DUST_REPLACED && vid_equal(&t->written, &row->listing.head)) {
        /* The file that is gone had everything, so the log need not be kept for it. */
        catalog_note_saved(
            n, row, &t->written, row->last_entry > row->listing.index ? row->last_entry : row->listing.index);
    }
    if (t->rv != DUST_OK && (row->dropped_at != 0 || row->move != MOVE_IN_PLACE)) {
        catalog_enqueue(n, row, QUEUE_BACKGROUND); /* it is set aside or moved as it is */
    }
    if (t->rv == DUST_OK && row->has_stand_in && !had_stand_in && !t->awaits_hand_over &&
        !catalog_is_handed_out(n, row)) {
        placement_blocked_error(t->place.own_path, &t->e);
        report_warning(&n->db->report, "%s", t->e.text);
    }
    free(t);
}

/* Has the thread pool open a sleeping database. */
static void begin_opening(struct node *n, struct catalog_row *row)
{
    struct vid seed = catalog_seed(&n->self.cluster, row->listing.id);
    struct task *t = new_task(n, row);

    assert(!catalog_name_is_taken(n, row));
    if (t != NULL) {
        /* Create no empty file if its pages could come from nowhere: the database is dropped, or this member had the
         * only copy. */
        t->place.must_exist = row->dropped_at != 0 || (is_alone(n) && !vid_equal(&row->saved, &seed));
        t->place.is_alone = row->dropped_at == 0 && is_alone(n);
        t->place.has_had_file = row->was_written_here || !vid_equal(&row->saved, &seed);
        catalog_set_state(row, ROW_OPENING);
        n->database_cache->n_opening++;
        work_queue(&n->loop, &t->work, open_run, open_done);
    }
}

/* ---- closing ---- */

static void close_run(struct work *work)
{
    task_close(work->data);
}

/* Ends a close on the event loop: notes what the file has, and removes the row or puts it to sleep. */
static void close_done(struct work *work)
{
    struct task *t = work->data;
    struct node *n = t->node;
    struct catalog_row *row = t->row;
    bool is_displaced = t->rv == DUST_MOVED || (t->rv == DUST_EXISTS && !t->removes);

    n->database_cache->n_closing--;
    catalog_set_state(row, ROW_ASLEEP);

    /* A revoked replica is kept until its connections are closed. */
    if (t->replica != NULL) {
        t->replica->next = n->database_cache->revoked;
        n->database_cache->revoked = t->replica;
    }
    if (t->covered != 0) {
        catalog_note_saved(n, row, &t->base.id, t->is_complete ? t->covered : t->base.index);
    }
    if (t->removes && t->rv == DUST_OK) {
        catalog_remove(n, row);
        sweep(n); /* the next database of that name waits for this */
    } else if (t->rv != DUST_OK && !is_displaced && (t->removes || !t->is_complete)) {
        note_failure(n, row, &t->e);
    } else if (row->last_entry != t->last_entry || is_displaced || row->move != MOVE_IN_PLACE) {
        /* Entries have arrived meanwhile, or the file is not where it belongs. */
        catalog_enqueue(n, row, QUEUE_BACKGROUND);
    }
    free(t);
}

/* Takes the replica out of the member's list and out of the write lease, so that it gets no more entries. */
static void take_out(struct replica *r)
{
    struct node *n = r->node;
    struct replica **at = &n->replicas;

    lease_member_close(r);
    lease_leader_close(r);
    proposer_let_go(r->sequence);
    while (*at != r) {
        at = &(*at)->next;
    }
    *at = r->next;
    r->row->replica = NULL;
    r->row = NULL;
    n->database_cache->n_awake--;
}

/* Has the thread pool close the row's replica, if it has one, and remove its files if they are to go. */
static void begin_closing(struct task *t)
{
    struct node *n = t->node;
    struct replica *r = t->row->replica;

    t->replica = r;
    t->last_entry = t->row->last_entry;

    /* A member that leaves keeps the data, so the file must have all entries first. Renamed files finish their move
     * first. */
    t->removes =
        t->row->dropped_at != 0 || (n->releases_databases && (r == NULL || applier_covered(r) >= t->row->last_entry));
    t->removes = t->removes && t->row->move == MOVE_IN_PLACE;
    t->keeps_name = t->row->dropped_at == 0;
    t->keeps_files = t->row->keeps_files;
    if (r != NULL) {
        t->covered = applier_is_lost(r) ? 0 : applier_covered(r);
        if (n->releases_databases) { /* the file need not wait for the log any more */
            store_set_durable(r->db->store, UINT64_MAX, &r->noted);
        }
        take_out(r);
    }
    catalog_set_state(t->row, ROW_CLOSING);
    n->database_cache->n_closing++;
    work_queue(&n->loop, &t->work, close_run, close_done);
}

/* Does the thread pool work on it? */
static bool is_at_work(const struct replica *r)
{
    const struct database_cache *w = r->node->database_cache;

    return checkpointer_busy(r) || scrub_is_running(r) || receiver_replica(r->node) == r || w->is_checking;
}

/* Has this member's log stored the head, so that a checkpoint may write it? True also if the file has it already. */
static bool log_leads_to_head(const struct replica *r)
{
    struct head_info head, base;

    store_agreed(r->db->store, &head);
    store_base(r->db->store, &base);
    return head.seq == base.seq || (is_running(r->node) && r->node->raft.last_stored >= head.index);
}

/* Does a connection, a transaction, a transfer, another member's writer or a repair keep the database awake? */
static bool is_needed(const struct replica *r)
{
    struct node *n = r->node;

    return n->opt.hooks.is_used(r->db) || submit_count(r) != 0 || sender_uses(r) || !lease_leader_is_idle(r) ||
           applier_is_assembling(r) || (r->misplaced_ms != 0 && is_alone(n)) || (is_running(n) && repair_is_due(r));
}

static bool is_unused(const struct replica *r)
{
    return !is_needed(r) && !is_going(r->node, r->row);
}

static bool may_begin_closing(const struct replica *r)
{
    return r->node->database_cache->n_closing < CLOSING_MAX && !is_at_work(r);
}

static bool is_replaying(const struct replica *r)
{
    return applier_replay_from(r) != 0 && is_running(r->node);
}

/* Begins to put an unused database to sleep, unless that has to wait. */
static void close_if_possible(struct replica *r)
{
    struct node *n = r->node;
    struct task *t;
    bool is_retired;

    if (!may_begin_closing(r) || !log_leads_to_head(r) || is_replaying(r)) {
        return;
    }
    t = new_task(n, r->row);
    if (t == NULL) {
        return;
    }

    /* A connection may have opened it meanwhile. This comes last, because no connection gets it afterwards. */
    is_retired = n->opt.hooks.retire(r->db);
    if (is_retired) {
        begin_closing(t);
    } else {
        free(t);
    }
}

/* A dropped database waits until the log has stored its head. Any other gives its transactions in flight MISPLACED_MS
 * to end. */
static bool awaits_last_transactions(const struct replica *r, bool is_dropped, uint64_t since_ms)
{
    if (is_dropped) {
        return is_running(r->node) && !log_leads_to_head(r);
    }
    return submit_count(r) != 0 && node_now(r->node) - since_ms < MISPLACED_MS;
}

/* Closes the database although it may have connections. */
static void revoke_if_possible(struct replica *r)
{
    struct node *n = r->node;
    bool is_dropped = r->row->dropped_at != 0;
    uint64_t since_ms = r->misplaced_ms != 0 ? r->misplaced_ms : r->row->wanted_ms;
    struct task *t;

    if (receiver_replica(n) == r) {
        receiver_stop(n);
    }
    if (!is_dropped) {
        turn_refuse(&r->db->turn, DUST_CLOSED);
    }

    /* Commits that are applied must be answered as such before the rest are failed below. */
    submit_answer(r);
    if (submit_awaits_holders(r)) {
        return;
    }
    if (!may_begin_closing(r) || is_replaying(r) || awaits_last_transactions(r, is_dropped, since_ms)) {
        return;
    }
    t = new_task(n, r->row);
    if (t == NULL) {
        return;
    }
    r->is_revoked = true;
    atomic_store(&r->db->left, true);
    store_set_state(r->db->store, STORE_LEFT);
    turn_close(&r->db->turn);

    /* A dropped database that has applied its log will commit nothing more. Otherwise the outcome is unknown. */
    submit_fail(r, is_dropped && !applier_lags(r) ? DUST_CLOSED : DUST_UNKNOWN, database_left_text(r->db));
    store_wake(r->db->store, true);
    sender_forget(r);
    begin_closing(t);
}

bool database_cache_admit(struct catalog_row *row)
{
    struct replica *r = row->replica;

    if (!database_cache_is_usable(row)) {
        return false;
    }
    if (r->node->is_caught_up && !applier_lags(r) && !atomic_load(&r->db->verifying)) {
        r->is_stale = false; /* a local read needs no leader, as if it had never slept */
        database_caught_up(r->db);
    }
    r->node->opt.hooks.admit(r->db, r->node);
    return true;
}

void database_cache_reopen(struct node *n, struct catalog_row *row)
{
    if (row->replica != NULL && row->replica->misplaced_ms == 0) {
        row->replica->misplaced_ms = node_now(n);
    }
}

/* Closes the least recently used one. Returns whether there is any that nobody uses. */
static bool make_room(struct node *n)
{
    struct replica *oldest = NULL;

    for (struct replica *r = n->replicas->next; r != NULL; r = r->next) {
        if ((oldest == NULL || r->row->used_ms < oldest->row->used_ms) && is_unused(r) && !r->row->is_scrubbed) {
            oldest = r;
        }
    }

    /* One that was just asked for gets a moment, or it could be closed before its connection has it. */
    if (oldest != NULL &&
        node_now(n) - oldest->row->used_ms >= (node_now(n) - oldest->row->wanted_ms < GRACE_MS ? GRACE_MS : 0)) {
        close_if_possible(oldest);
    }
    return oldest != NULL;
}

/* ---- moving ---- */

static void move_run(struct work *work)
{
    task_move(work->data);
}

/* Ends one step of a move on the event loop, and queues the next. */
static void move_done(struct work *work)
{
    struct task *t = work->data;
    struct node *n = t->node;
    struct catalog_row *row = t->row;

    n->database_cache->n_closing--;
    catalog_set_state(row, ROW_ASLEEP);
    if (t->rv != DUST_OK) {
        note_failure(n, row, &t->e);
    } else {
        clear_failure(row);
    }

    /* The step counts only if the database was not renamed again meanwhile. */
    if (t->rv == DUST_OK && t->n_moves == row->n_moves && t->is_parked) {
        row->has_stand_in = t->place.is_stand_in;
        name_records_arrived(n, row);
    } else if (t->rv == DUST_OK && t->n_moves == row->n_moves) {
        name_records_parked(n, row);
    }
    if (n->database_cache->n_closing == 0 && !catalog_has_queued(n, QUEUE_BACKGROUND)) {
        sweep(n); /* others may wait for a name that it had */
    } else if (row->move != MOVE_IN_PLACE) {
        catalog_enqueue(n, row, QUEUE_BACKGROUND);
    }
    free(t);
}

/* Has the thread pool take the next step for a renamed database: park its files, or bring them to its name. */
static void move_if_possible(struct node *n, struct catalog_row *row)
{
    struct task *t;

    if (row->failure != NULL && row->failed_ms != 0 && node_now(n) - row->failed_ms < RETRY_MS) {
        return;
    }

    /* After a start, give the log time to bring back a rename that the files have followed already. */
    if (name_records_are_ahead(n) && clock_boot_ms() - n->started_ms < START_MS) {
        return;
    }

    /* Parked files move only when their new name is recorded on disk, and no other database's files have it. */
    if (row->move == MOVE_PARKED) {
        bool is_recorded = name_records_allow_arrival(n, row);

        if (!is_recorded || catalog_name_is_taken(n, row)) {
            return;
        }
    }

    t = new_task(n, row);
    if (t == NULL) {
        return;
    }
    t->n_moves = row->n_moves;
    t->is_parked = row->move == MOVE_PARKED;
    for (const struct name_record *record = row->name_records; record != NULL && !t->is_parked; record = record->next) {
        if (strcmp(record->name, row->listing.name) != 0) {
            snprintf(t->formers[t->n_formers++], sizeof t->formers[0], "%s", record->name);
        }
    }
    catalog_set_state(row, ROW_CLOSING);
    n->database_cache->n_closing++;
    work_queue(&n->loop, &t->work, move_run, move_done);
}

/* ---- the queues ---- */

/* Should a dropped database wait, shortly after the start, for the log to be applied up to its drop? */
static bool awaits_log(const struct node *n, const struct catalog_row *row)
{
    return row->dropped_at > fsm_applied(n) && clock_boot_ms() - n->started_ms < START_MS;
}

/* Starts the task that a queued row needs, if it can run now: a move, a removal or an open. */
static void serve_row(struct node *n, struct catalog_row *row)
{
    bool has_failed = row->failure != NULL, lacks_entries = row_is_dirty(row) && row_has_content(row);
    struct task *t;

    if (row->state == ROW_ASLEEP && row->move != MOVE_IN_PLACE) {
        move_if_possible(n, row);
        return;
    }
    if (row->state != ROW_ASLEEP || catalog_name_is_taken(n, row) || awaits_log(n, row) ||
        (has_failed && row->dropped_at == 0 && row->failed_ms != 0 && node_now(n) - row->failed_ms < RETRY_MS)) {
        return; /* the sweep comes back to it */
    }

    /* A file that is to be made plain gets its last entries first, unless it is dropped and that cannot be done. */
    if (is_going(n, row) && (!lacks_entries || (row->dropped_at != 0 && (has_failed || !is_running(n))))) {
        if ((t = new_task(n, row)) != NULL) {
            begin_closing(t);
        }
    } else if (row_has_content(row) && (is_running(n) || node_now(n) - row->wanted_ms < GRACE_MS)) {
        begin_opening(n, row); /* without the log, only a connection has a use for it */
    }
}

/* Serves rows from the queue while tasks may begin and fewer than `limit` databases are open. If none can be closed,
 * one at a time may exceed the limit. */
static void serve_queue(struct node *n, enum row_queue queue, unsigned limit, bool has_unused)
{
    const struct database_cache *w = n->database_cache;

    /* Background work leaves one opening free for a database that somebody waits for. */
    while (catalog_has_queued(n, queue) && w->n_opening < OPENING_MAX - (queue == QUEUE_BACKGROUND) &&
           (queue == QUEUE_WANTED || w->n_closing < CLOSING_MAX) &&
           (w->n_awake + w->n_opening + w->n_closing < limit || (!has_unused && w->n_opening + w->n_closing == 0))) {
        serve_row(n, catalog_dequeue(n, queue));
    }
}

/* Closes the databases that have to go, and starts the tasks that queued ones are waiting for. */
void database_cache_poll(struct node *n)
{
    bool has_unused = true;

    if (!catalog_in_use(n) || n->stopping || n->opt.hooks.acquire == NULL) {
        return;
    }

    /* A database that is renamed, going or misplaced is closed even if it has connections. */
    for (struct replica *r = n->replicas->next, *next; r != NULL; r = next) {
        next = r->next;
        if (r->row->move != MOVE_IN_PLACE) {
            database_cache_reopen(n, r->row);
            revoke_if_possible(r);
        } else if (is_going(n, r->row) || (r->misplaced_ms != 0 && !is_only_copy(r))) {
            revoke_if_possible(r);
        } else {
            checkpointer_poll(r);
            checkpointer_note_saved(r);
        }
    }

    /* Room is made only while another database wants to wake up. */
    if (n->database_cache->n_awake > OPEN_SPARE &&
        (catalog_has_queued(n, QUEUE_WANTED) || catalog_has_queued(n, QUEUE_BACKGROUND) ||
            n->database_cache->n_opening != 0)) {
        has_unused = make_room(n);
    } else if (n->database_cache->n_awake <= OPEN_SPARE) {
        has_unused = n->database_cache->n_closing != 0;
    }

    /* Databases that somebody waits for come before background work, and have a higher limit. */
    serve_queue(n, QUEUE_WANTED, OPEN_MAX, has_unused);
    serve_queue(n, QUEUE_BACKGROUND, OPEN_BACKGROUND, has_unused);
    rename_cleanup_poll(n);
}

/* ---- ticks ---- */

/* Frees the revoked replicas whose last connection has been closed. */
static void release_revoked(struct node *n)
{
    for (struct replica **at = &n->database_cache->revoked; *at != NULL;) {
        struct replica *r = *at;

        if (submit_count(r) == 0 && n->opt.hooks.retire(r->db)) {
            *at = r->next;
            task_release(r);
        } else {
            at = &r->next;
        }
    }
}

/* Compares the replica's head with the catalog's when both are at the same index, and has it fetched if they differ. */
static void check_head(struct replica *r)
{
    struct node *n = r->node;
    struct head_info head;

    if (is_running(n) && r->row->dropped_at == 0 && !applier_lags(r) && fsm_stuck(n) == NULL &&
        n->state != NODE_FAILED && catalog_position(n) == n->raft.last_applied &&
        applier_is_at(r, n->raft.last_applied, &head) && !vid_equal(&head.id, &r->row->listing.head)) {
        if (!r->row->is_doomed) { /* a snapshot has skipped such a one, and the log is about to drop it */
            report(&r->db->report, DUST_CORRUPT, "its version differs from the cluster's, so it is fetched again");
        }
        applier_set_lost(r);
    }
}

static void check_run(struct work *work)
{
    struct database_cache *w = work->data;

    for (unsigned i = 0; i < w->n_checked; i++) {
        w->is_lost[i] = database_in_place(w->checked[i]->db, NULL) != DUST_OK;
    }
}

/* Refuses writes to the databases whose files were found to be gone, and has those opened again. */
static void check_done(struct work *work)
{
    struct database_cache *w = work->data;

    w->is_checking = false;
    for (unsigned i = 0; i < w->n_checked; i++) {
        struct replica *r = w->checked[i];

        /* In a pause the operator may be deleting the directory, which fails if the store of files comes back. */
        if (w->is_lost[i] && catalog_is_paused(r->node) && !r->is_stand_in) {
            continue;
        }
        if (w->is_lost[i]) {
            database_cache_reopen(r->node, r->row);
            turn_refuse(&r->db->turn, DUST_MOVED);
        } else if (r->misplaced_ms != 0 && is_only_copy(r) && r->row->move == MOVE_IN_PLACE) {
            /* The only copy has stayed awake, and its file has been put back. */
            r->misplaced_ms = 0;
            turn_refuse(&r->db->turn, r->node->refusal);
        }
    }
}

/* Has the thread pool check that the files of the awake databases are still in place. Otherwise a member could go on
 * acknowledging writes to a file that no restart would find. */
static void check_places(struct node *n)
{
    struct database_cache *w = n->database_cache;
    uint64_t after = w->checked_until;

    w->n_checked = 0;
    w->checked_until = 0;

    /* At most OPEN_MAX are checked at a time, and the next check goes on after the last of them. */
    for (unsigned i = 0; i < catalog_size(n) && w->checked_until == 0; i++) {
        const struct catalog_row *row = catalog_at(n, i);

        if (row->replica != NULL && row->listing.id > after) {
            w->checked[w->n_checked++] = row->replica;
            w->checked_until = w->n_checked == OPEN_MAX ? row->listing.id : 0;
        }
    }
    if (w->n_checked != 0) {
        w->is_checking = true;
        w->check.data = w;
        work_queue(&n->loop, &w->check, check_run, check_done);
    }
}

static bool is_visit_over(const struct catalog_row *row)
{
    if (row->failure != NULL || row->dropped_at != 0) {
        return true;
    }
    if (row->replica == NULL) {
        return false; /* it has yet to wake up */
    }
    return applier_lags(row->replica) || scrub_round_is_over(row->replica);
}

/* Returns the database that the scrub visits next. The catalog must not be empty. */
static struct catalog_row *next_to_visit(const struct node *n)
{
    uint64_t last_id = n->database_cache->visited_id;

    if (last_id == 0) {
        /* A member that is restarted often begins somewhere else each time. */
        return catalog_at(n, (unsigned)n->boot % catalog_size(n));
    }
    for (unsigned i = 0; i < catalog_size(n); i++) {
        if (catalog_at(n, i)->listing.id > last_id) {
            return catalog_at(n, i);
        }
    }
    return catalog_at(n, 0);
}

static uint64_t visit_pause_ms(const struct node *n)
{
    uint64_t share_ms = n->db->options.scrub_interval_ms / (catalog_count(n) + 1);

    if (share_ms < VISIT_PAUSE_MIN_MS) {
        return VISIT_PAUSE_MIN_MS;
    }
    return share_ms;
}

/* Has the scrub visit one database after the other, spread over its interval. That also finds a file that was
 * deleted. */
static void visit_for_scrub(struct node *n)
{
    struct database_cache *w = n->database_cache;
    struct catalog_row *row = catalog_find(n, w->visited_id);
    bool has_begun = w->next_visit_ms != 0; /* the visits begin with a pause */

    if (row != NULL && row->is_scrubbed) {
        if (is_visit_over(row)) {
            row->is_scrubbed = false;
        } else {
            catalog_enqueue(n, row, QUEUE_BACKGROUND);
        }
        return;
    }
    if (has_begun && node_now(n) < w->next_visit_ms) {
        return;
    }
    if (has_begun && catalog_size(n) != 0) {
        row = next_to_visit(n);
        w->visited_id = row->listing.id;
        row->is_scrubbed = row_has_content(row);
    }
    w->next_visit_ms = node_now(n) + visit_pause_ms(n);
}

/* Does the periodic work on added databases: it puts idle ones to sleep, checks heads and files, and moves the scrub
 * on. */
void database_cache_tick(struct node *n)
{
    struct database_cache *w = n->database_cache;

    if (!catalog_in_use(n) || n->stopping || n->opt.hooks.acquire == NULL) {
        return;
    }
    release_revoked(n);
    for (struct replica *r = n->replicas->next, *next; r != NULL; r = next) {
        next = r->next;
        check_head(r);
        if (!is_unused(r)) {
            r->row->used_ms = node_now(n);
        } else if (node_now(n) - r->row->used_ms >= ASLEEP_AFTER_MS && !r->row->is_scrubbed && !catalog_is_paused(n)) {
            close_if_possible(r);
        }
    }

    /* A member that is leaving waits until all its databases are plain, so it sweeps at every tick. */
    if (n->ticks % SWEEP_TICKS == 0 || n->releases_databases) {
        sweep(n);
    }
    if (n->ticks % SWEEP_TICKS == 0 && !w->is_checking) {
        check_places(n);
    }
    if (is_running(n)) {
        name_records_prune(n);
    }
    if (is_running(n) && n->db->options.scrub_kib_per_s != 0 && !catalog_is_paused(n)) {
        visit_for_scrub(n);
    }
    database_cache_poll(n);
}

void database_cache_deinit(struct node *n)
{
    struct replica *lists[] = {n->replicas->next, n->database_cache->revoked};

    n->replicas->next = NULL;
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        for (struct replica *r = lists[i], *next; r != NULL; r = next) {
            next = r->next;
            n->opt.hooks.revoke(r->db);
            task_release(r);
        }
    }
}
