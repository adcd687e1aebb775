/* How much of the log is kept: when a snapshot is due (fsm.c takes it), and how many entries stay behind it.
 *
 * libraft has all of its log in memory, so it is to be short. But a member whose entries were cut off has to compare all pages with
 * the leader's, so a leader keeps more for one that is behind: for as long as that is heard from, and within bounds.
 * Any member also keeps what its archivers still need (archivers.c).
 *
 * libraft takes a snapshot only when it applies an entry. If a large transaction was the last one, its part of the log
 * could stay for ever. So the leader adds a barrier once the cluster is quiet, and every member gets another chance.
 * It does the same if the cluster's first snapshot has failed, because nobody can join without one.
 *
 * An erasure (health/erasure.c) asks for one snapshot that keeps no entry up to some index, and for barriers to bring it about.
 *
 * Loop thread. */
#include "raft/replication/retention.h"

#include <limits.h>
#include <malloc.h>
#include <stdlib.h>

#include "raft/core/state.h"
#include "raft/replication/archivers.h"
#include "raft/replication/named_locks.h"
#include "raft/replication/proposer.h"
#include "raft/replication/throttle.h"
#include "raft/storage/storage.h"
#include "raft/util/work.h"

#define LOG_BYTES_MAX ((uint64_t)8 << 20)  /* of entries, which libraft keeps in memory */
#define DISK_BYTES_MAX ((uint64_t)24 << 20) /* of the blocks that they are in on disk */
#define AWAITED_FACTOR 16u /* so many times as much, while somebody is being brought up to date */
#define ABSENT_FACTOR 2u   /* … as many entries, for one that may never come: a small one takes three times its bytes of memory */
#define TRAILING_BYTES ((uint64_t)8 << 20)  /* of these, kept behind a snapshot; and up to a file of the log more */
#define KEPT_BYTES ((uint64_t)256 << 20) /* … at most, if somebody still reads them: pages would have to be compared anew */
#define TRAILING_MAX ((unsigned)(TRAILING_BYTES / BATCH_BLOCK))
#define SILENT_TIMEOUTS 10 /* election timeouts, until nothing is kept for a member */
#define THRESHOLD_ENTRIES (1u << 16)
#define QUIET_MS 3000u
#define BARRIERS_MAX 256u /* at once */

struct retention {
    uint64_t log_bytes;      /* of the entries applied since the last snapshot */
    uint64_t snapshot_bytes; /* the part of that which the snapshot being taken covers */
    raft_index spilled_at;   /* the last entry when the leader last had spill files */
    raft_index barrier_at;   /* the last barrier that was added because of them */
    uint64_t busy_ms;        /* when, since then, the cluster was last not quiet */
    raft_index kept_first, kept_last; /* the entries that the last snapshot keeps for archivers; 0: none */
    uint64_t kept_disk_bytes;         /* the size of the log on disk when that was decided */
    bool is_archiving;                /* they still need some of those entries */
    raft_index drop_until;            /* see retention_drop_until; 0 again when that snapshot starts */
    raft_index trailing_max;          /* … which then keeps no more than so many entries; 0: there is no such limit */
    bool has_spill_files;
    bool trimming;
    uint64_t trim_ms; /* when to trim the heap; 0: there is no need */
    struct work trim;
};

struct retention *retention_new(void)
{
    return calloc(1, sizeof(struct retention));
}

uint64_t retention_log_bytes(const struct node *n)
{
    return n->retention->log_bytes;
}

void retention_count(struct node *n, uint64_t bytes)
{
    n->retention->log_bytes += bytes;
}

void retention_reset(struct node *n)
{
    n->retention->log_bytes = 0;
}

/* One that has much to store or to fold is silent for a while. */
static bool is_up(const struct node *n, unsigned i)
{
    int64_t heard = addresses_last_heard_ms(n, &n->raft.configuration.servers[i]);

    return heard >= 0 && heard < (int64_t)SILENT_TIMEOUTS * n->raft.election_timeout;
}

/* … but it can be connected to. One that cannot may be restarting, or may be gone. */
static bool is_reachable(const struct node *n, unsigned i)
{
    const char *address = node_address(n, &n->raft.configuration.servers[i]);

    return is_up(n, i) && (peers_connected(n->peers, address) || peers_last_heard_ms(n->peers, address) < n->raft.election_timeout);
}

/* Does such a member need our snapshot, and then the log behind it? With the next one that would be cut, and it would
 * have to begin again: for ever, if the database is large and much is written. */
static bool is_awaited(const struct node *n, bool (*by)(const struct node *n, unsigned i))
{
    const struct raft_configuration *conf = &n->raft.configuration;

    for (unsigned i = 0; node_is_leader(n) && i < conf->n; i++) {
        if (conf->servers[i].id != n->self.id && inside_match(&n->raft, i) < inside_snapshot_index(&n->raft) && by(n, i)) {
            return true;
        }
    }
    return false;
}

/* How many entries back does a member that is up still read the log, or will when it has installed its snapshot? Of all
 * of them the furthest; one that is too far behind for the log does not count. */
static raft_index still_read(const struct node *n, bool catching_up_only)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    raft_index most = 0;

    for (unsigned i = 0; node_is_leader(n) && i < conf->n; i++) {
        raft_index from = inside_read_from(&n->raft, i);

        if (conf->servers[i].id != n->self.id && is_up(n, i) && from > inside_offset(&n->raft) &&
            n->raft.last_applied > from + most && (!catching_up_only || throttle_keeps_log(n, conf->servers[i].id))) {
            most = n->raft.last_applied - from;
        }
    }
    return most;
}

static bool log_is_long(const struct node *n, unsigned factor)
{
    const struct retention *r = n->retention;
    uint64_t kept = r->is_archiving ? r->kept_disk_bytes : 0; /* another snapshot would not free it */

    return r->log_bytes >= factor * LOG_BYTES_MAX || storage_disk_bytes(n->storage) >= kept + factor * DISK_BYTES_MAX;
}

/* The average is of the entries since the last snapshot, and says nothing about a large transaction before that. */
static raft_index entries_in_trailing_bytes(const struct node *n)
{
    const struct raft_entry *entry;
    raft_index count = 0;
    uint64_t bytes = 0;

    while (bytes < TRAILING_BYTES && (entry = inside_entry(&n->raft, n->raft.last_applied - count)) != NULL) {
        bytes += entry->buf.len + BATCH_BLOCK;
        count++;
    }
    return count != 0 ? count : 1;
}

static raft_index kept_for_archivers(const struct node *n)
{
    const struct retention *r = n->retention;

    return r->is_archiving && n->raft.last_applied >= r->kept_first ? n->raft.last_applied - r->kept_first + 1 : 0;
}

/* Entries are counted by libraft, but what matters is their bytes: set its thresholds accordingly. A lone entry takes whole
 * blocks, up to one more than its own bytes: what is kept must be well below what makes the log long, or it is long again at
 * once, and every entry calls for a snapshot. */
void retention_adapt(struct node *n)
{
    raft_index entries = n->raft.last_applied - inside_snapshot_index(&n->raft);
    uint64_t average = entries != 0 ? n->retention->log_bytes / entries : 0;
    unsigned factor = is_awaited(n, is_up) ? AWAITED_FACTOR : 1;
    unsigned count_factor = factor == 1 || is_awaited(n, is_reachable) ? factor : ABSENT_FACTOR;
    struct retention *r = n->retention;
    raft_index least, most, read;
    bool is_due;

    r->is_archiving = r->kept_first != 0 && archivers_need(n, r->kept_first, r->kept_last);
    if (n->opt.mode != NODE_JOIN && inside_snapshot_index(&n->raft) == 0) {
        /* The first snapshot is taken at once (node.c); also by a member that was killed before it had one. */
        raft_set_snapshot_threshold(&n->raft, 2);
        raft_set_snapshot_trailing(&n->raft, 1);
        return;
    }
    is_due = log_is_long(n, factor) || (r->drop_until != 0 && n->raft.last_applied >= r->drop_until);
    raft_set_snapshot_threshold(&n->raft, is_due ? 1 : count_factor * THRESHOLD_ENTRIES);
    if (throttle_keeps_snapshot(n)) {
        raft_set_snapshot_threshold(&n->raft, UINT_MAX);
    }
    least = n->retention->has_spill_files ? entries_in_trailing_bytes(n) : TRAILING_BYTES / (average + BATCH_BLOCK) + 1;
    most = KEPT_BYTES / (average + BATCH_BLOCK) + 1;
    read = still_read(n, true) + 1; /* throttle.c bounds these by their exact size */
    most = read > most ? read : most;
    read = still_read(n, false) + 1;
    read = read < least ? least : read < most ? read : most;
    read = read > kept_for_archivers(n) ? read : kept_for_archivers(n);
    raft_set_snapshot_trailing(&n->raft, (unsigned)(r->trailing_max != 0 && r->trailing_max < read ? r->trailing_max : read));
}

void retention_drop_until(struct node *n, uint64_t index)
{
    n->retention->drop_until = index;
}

bool retention_member_reads(const struct node *n, uint64_t index, bool catching_up_only)
{
    raft_index back = still_read(n, catching_up_only);

    return throttle_keeps_snapshot(n) || (back != 0 && n->raft.last_applied - back < index);
}

void retention_snapshot_started(struct node *n)
{
    struct retention *r = n->retention;

    r->trailing_max = 0;
    if (r->drop_until != 0 && n->raft.last_applied > r->drop_until) {
        r->trailing_max = n->raft.last_applied - r->drop_until;
        r->drop_until = 0;
    }
    n->retention->snapshot_bytes = n->retention->log_bytes;
    n->retention->kept_last = n->raft.last_applied;
    n->retention->kept_disk_bytes = storage_disk_bytes(n->storage);
    n->retention->kept_first = archivers_first_kept(n, n->retention->kept_disk_bytes);
    retention_adapt(n); /* the entries to keep are counted back from here */
}

void retention_snapshot_taken(struct node *n)
{
    struct retention *r = n->retention;

    r->log_bytes -= r->snapshot_bytes < r->log_bytes ? r->snapshot_bytes : r->log_bytes;
    r->snapshot_bytes = 0;
    r->trailing_max = 0;
    raft_set_snapshot_threshold(&n->raft, THRESHOLD_ENTRIES); /* or the next entry, too, would call for one until the next tick */
    if (n->opt.mode == NODE_BOOTSTRAP) {
        raft_set_snapshot_trailing(&n->raft, TRAILING_MAX);
    }
}

/* ---- after a large transaction, or a first snapshot that has failed ---- */

static void on_barrier(struct raft_barrier *req, int status)
{
    (void)status;
    free(req);
}

static bool may_add_barrier(const struct node *n)
{
    return node_is_leader(n) && proposer_ready(n) && !n->disputed;
}

static bool add_barrier(struct node *n)
{
    struct raft_barrier *req = calloc(1, sizeof *req);

    if (req != NULL && raft_barrier(&n->raft, req, on_barrier) != 0) {
        free(req);
        return false;
    }
    return req != NULL;
}

void retention_add_barriers(struct node *n, uint64_t beyond)
{
    unsigned count = 0;

    /* An entry that is on its way serves as well. */
    if (!may_add_barrier(n) || n->raft.last_applied != inside_last_index(&n->raft)) {
        return;
    }
    while (count < BARRIERS_MAX && add_barrier(n) && inside_last_index(&n->raft) <= beyond) {
        count++;
    }
}

/* Would a snapshot compact the log now, at little cost? */
static bool is_quiet(const struct node *n)
{
    struct head_info head, base;

    store_agreed(n->db->store, &head);
    store_base(n->db->store, &base);
    return !n->retention->is_archiving && head.seq == base.seq && n->raft.last_applied == inside_last_index(&n->raft) &&
           !inside_taking_snapshot(&n->raft) && still_read(n, false) == 0 && !is_awaited(n, is_up);
}

static void add_barrier_for_snapshot(struct node *n)
{
    struct retention *r = n->retention;
    bool is_wanted;

    if (!may_add_barrier(n)) {
        return;
    }
    if (r->has_spill_files) {
        r->spilled_at = inside_last_index(&n->raft);
    }
    is_wanted = r->spilled_at > r->barrier_at || inside_snapshot_index(&n->raft) == 0;
    if (!is_wanted || !is_quiet(n)) {
        r->busy_ms = node_now(n);
        return;
    }
    if (node_now(n) - r->busy_ms >= QUIET_MS && add_barrier(n)) {
        r->barrier_at = inside_last_index(&n->raft);
        r->busy_ms = node_now(n);
    }
}

static void trim_run(struct work *work)
{
    (void)work;
#ifdef __GLIBC__
    malloc_trim(0);
#endif
}

static void trim_done(struct work *work)
{
    ((struct retention *)work->data)->trimming = false;
}

/* glibc keeps freed memory that lies below a block in use. It is asked once to return that, when the large
 * transactions have stopped. No setting of the allocator changes. */
static void trim_heap_after_spill(struct node *n)
{
    struct spill *spill = storage_spill(n->storage);
    struct retention *r = n->retention;

    if (spill->has_freed) {
        spill->has_freed = false;
        r->trim_ms = node_now(n) + QUIET_MS;
    } else if (r->trim_ms != 0 && node_now(n) >= r->trim_ms && !r->trimming) {
        r->trim_ms = 0;
        r->trimming = true;
        r->trim.data = r;
        work_queue(&n->loop, &r->trim, trim_run, trim_done);
    }
}

void retention_reclaim(struct node *n)
{
    if (!n->stopping) {
        n->retention->has_spill_files = storage_spill(n->storage)->n_files != 0;
        add_barrier_for_snapshot(n);
        trim_heap_after_spill(n);
    }
}
