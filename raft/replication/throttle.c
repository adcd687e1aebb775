/* A member that is catching up needs all the log that is written meanwhile, and the leader keeps that log in memory. So
 * the leader limits the rate of its proposals: to half the speed of that member, and during a snapshot transfer also to
 * what fits into BUDGET_BYTES until the transfer is expected to end. Writers below those rates notice nothing.
 *
 * Each follower, as the leader sees it:
 *
 *   current ──it fetches a snapshot, has restarted, was silent, or is being promoted──▶ catching up
 *   catching up ──it is only CLOSE_BYTES or a quarter of an election timeout behind, and not being promoted──▶ current
 *
 * A member that is catching up first fetches pages and writes them to app.db, if the log does not reach back far
 * enough, and then reads the log. A current member slows nobody down, however far it falls behind.
 *
 * Invariants
 *   - The log that is kept for a member is at most KEPT_BYTES in memory, and grows by at most KEPT_DISK_BYTES on disk.
 *   - The rate always lets all waiting writers through within delay_limit_ms(). That takes precedence over the budget.
 *
 * Failure cases
 *   - The member dies or stands still: the writers are released after STALL_TIMEOUTS election timeouts. While it writes
 *     app.db it reports no progress; it then has WRITE_MS plus twice the time of the transfer, as long as it answers.
 *   - Its disk is slow (health/slow_disk.h): the writers are not held up for it.
 *   - The limits are exceeded all the same: the log is compacted. The member finishes its transfer, and fetches the
 *     pages that have changed in another one (transfer/receiver.c).
 *   - The leader changes: the new one starts with no measurements. */
#include "raft/replication/throttle.h"

#include <stdlib.h>
#include <string.h>

#include "raft/core/health_table.h"
#include "raft/core/member_records.h"
#include "raft/core/state.h"
#include "raft/storage/storage.h"
#include "vfs/util/numbers.h"

#define BUDGET_BYTES ((uint64_t)224 << 20)
#define KEPT_BYTES ((uint64_t)256 << 20)
#define KEPT_DISK_BYTES ((uint64_t)384 << 20)
#define FREE_BYTES ((int64_t)8 << 20) /* proposed at full speed first, so that a short catch-up slows nobody */
#define ENTRY_COST 256u               /* bytes of memory for an entry, besides its content */
#define CLOSE_BYTES ((uint64_t)4 << 20)
#define STALL_TIMEOUTS 2u
#define SILENT_TIMEOUTS 10u /* election timeouts, until no log is kept for a member */
#define WRITE_MS 5000u
#define AVERAGE_MS 2000u /* the period over which a member's speed is averaged */
#define DELAY_MS 2000u   /* well below the shortest wait for the write lock */
#define GAP_MS 200u      /* between two proposals, at most; below the time after which submit.c resends */
#define BURST_MS 100u    /* of unused rate that can be saved up */
#define UNLIMITED UINT64_MAX

/* Sizes are in bytes, including ENTRY_COST. Rates are in bytes per second. */
struct laggard {
    raft_id id;
    uint64_t incarnation;
    bool catching_up;

    /* While it is catching up. */
    bool promoting; /* throttle_catch_up was called since the last tick */
    bool needs_snapshot;
    raft_index from, to; /* it lacks the entries after `from`; `backlog` is their size up to `to` */
    uint64_t backlog;
    uint64_t disk_before; /* the smallest size of the log on disk since it began */
    raft_index mark;      /* the last entry at `mark_ms` */
    uint64_t mark_ms;
    uint64_t moved_ms;          /* when it last made progress; 0: never */
    uint64_t work, work_ms;     /* recent progress, and the time that it took */
    uint64_t fetched, to_fetch; /* of its snapshot transfer; 0: there is none */
    uint64_t fetch_begun_ms;
};

struct throttle {
    struct laggard members[MAX_MEMBERS];
    raft_term term;
    uint64_t ticked_ms;
    bool active;
    int64_t credit;       /* what may be proposed now; negative after an entry that was larger */
    uint64_t demand;      /* the most that writers have had waiting since all of it was last proposed */
    uint64_t proposed_ms; /* when an entry was last admitted */
    bool holding;         /* entries are waiting */
};

struct throttle *throttle_new(void)
{
    return calloc(1, sizeof(struct throttle));
}

/* ---- the members ---- */

/* The member's record, new if it has none yet. NULL: the table is full. */
static struct laggard *get(struct node *n, raft_id id)
{
    struct laggard *m = MEMBER_RECORD(n->throttle->members, id);

    if (m == NULL && (m = VACANT_RECORD(n, n->throttle->members)) != NULL) {
        *m = (struct laggard){.id = id, .incarnation = starts_known(&n->starts, id)};
    }
    return m;
}

/* Marks the member as catching up, and starts its measurements afresh. */
static void begin(struct node *n, struct laggard *m)
{
    *m = (struct laggard){.id = m->id,
        .incarnation = starts_known(&n->starts, m->id),
        .catching_up = true,
        .disk_before = storage_disk_bytes(n->storage),
        .mark = inside_last_index(&n->raft),
        .mark_ms = node_now(n)};
}

void throttle_catch_up(struct node *n, raft_id id)
{
    struct laggard *m = node_is_leader(n) ? get(n, id) : NULL;

    if (m != NULL) {
        if (!m->catching_up) {
            begin(n, m);
        }
        m->promoting = true;
    }
}

/* Records how far a member's snapshot transfer has come, from which its speed is worked out. */
void throttle_transfer(struct node *n, raft_id id, uint64_t done, uint64_t total)
{
    struct laggard *m = node_is_leader(n) ? get(n, id) : NULL;

    if (m == NULL || (done == m->fetched && total == m->to_fetch)) {
        return; /* a repeated request is no progress */
    }

    /* Another total, or less progress than before, means that a new transfer has begun. */
    if (!m->catching_up || m->to_fetch != total || done < m->fetched) {
        begin(n, m);
        m->to_fetch = total;
        m->fetch_begun_ms = node_now(n);
    }
    m->work += done - m->fetched;
    m->fetched = done;
    m->moved_ms = node_now(n);
}

/* The size of the entries after `from`, up to `to`. */
static uint64_t log_bytes(const struct node *n, raft_index from, raft_index to)
{
    uint64_t bytes = 0;

    for (raft_index i = from + 1; i <= to; i++) {
        const struct raft_entry *entry = inside_entry(&n->raft, i);

        bytes += entry != NULL ? entry->buf.len + ENTRY_COST : 0;
    }
    return bytes;
}

/* Has the member fetched all pages, so that it is writing them to its file now? */
static bool is_writing(const struct laggard *m)
{
    return m->needs_snapshot && m->to_fetch != 0 && m->fetched == m->to_fetch;
}

static bool is_silent(const struct node *n, const struct laggard *m, unsigned timeouts)
{
    return addresses_silence_ms(n, m->id) >= (uint64_t)timeouts * n->raft.election_timeout;
}

/* Updates how much of the log the member lacks, and how fast it advances. */
static void measure(struct node *n, struct laggard *m, raft_index match, uint64_t elapsed_ms)
{
    raft_index last = inside_last_index(&n->raft), from;

    m->needs_snapshot = match == 0 || match < inside_offset(&n->raft);
    from = m->needs_snapshot ? inside_snapshot_index(&n->raft) : match;

    /* Adjust the backlog by the changes at both ends. Count it afresh if the last measurement no longer connects. */
    if (m->to == 0 || from < m->from || from > m->to || m->from < inside_offset(&n->raft)) {
        m->backlog = log_bytes(n, from, last);
    } else {
        uint64_t read = log_bytes(n, m->from, from);

        m->backlog += log_bytes(n, m->to, last) - read;
        m->work += m->needs_snapshot ? 0 : read;
    }
    if (!m->needs_snapshot && m->to != 0 && from > m->from) {
        m->moved_ms = node_now(n);
    }
    m->from = from;
    m->to = last;
    m->disk_before = least(m->disk_before, storage_disk_bytes(n->storage));

    /* The member reports no progress while it writes its file, so that time does not lower its speed. */
    if (!is_writing(m) && m->moved_ms != 0) {
        m->work_ms += elapsed_ms;
    }

    /* Halving both keeps the speed, and lets old measurements fade. */
    if (m->work_ms > AVERAGE_MS) {
        m->work /= 2;
        m->work_ms /= 2;
    }
}

/* Decides whether the member is close enough to the end of the log to count as current again. */
static bool has_caught_up(const struct node *n, struct laggard *m)
{
    bool close = m->backlog < CLOSE_BYTES;

    if (m->needs_snapshot || m->promoting || m->moved_ms == 0) {
        return !m->needs_snapshot && !m->promoting && m->backlog == 0;
    }

    /* The member has reached what was the end of the log at mark_ms, so the time since then is its lag. */
    if (m->from >= m->mark) {
        close = close || node_now(n) - m->mark_ms <= n->raft.election_timeout / 4;
        m->mark = m->to;
        m->mark_ms = node_now(n);
    }
    return close;
}

static uint64_t disk_growth(const struct node *n, const struct laggard *m)
{
    return most(storage_disk_bytes(n->storage), m->disk_before) - m->disk_before;
}

/* Is the log kept for this member? It has to be making progress, and to need no more than the limits allow. */
static bool is_kept_for(const struct node *n, const struct laggard *m)
{
    return m->catching_up && m->moved_ms != 0 && m->backlog < KEPT_BYTES && disk_growth(n, m) < KEPT_DISK_BYTES &&
           node_is_leader(n) && node_knows(n, m->id) && !is_silent(n, m, SILENT_TIMEOUTS);
}

bool throttle_keeps_log(const struct node *n, raft_id id)
{
    const struct laggard *m = MEMBER_RECORD(n->throttle->members, id);

    return m != NULL && is_kept_for(n, m);
}

bool throttle_keeps_snapshot(const struct node *n)
{
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        if (n->throttle->members[i].needs_snapshot && is_kept_for(n, &n->throttle->members[i])) {
            return true;
        }
    }
    return false;
}

/* ---- the rate ---- */

static bool is_moving(const struct node *n, const struct laggard *m)
{
    uint64_t patience_ms = is_writing(m) ? WRITE_MS + 2 * (m->moved_ms - m->fetch_begun_ms)
                                         : (uint64_t)STALL_TIMEOUTS * n->raft.election_timeout;

    return m->moved_ms != 0 && node_now(n) - m->moved_ms < patience_ms && !is_silent(n, m, STALL_TIMEOUTS);
}

/* Returns the bytes per second that writers may propose for this member to catch up, or UNLIMITED. */
static uint64_t rate_for(const struct node *n, const struct laggard *m)
{
    uint64_t speed = m->work * 1000 / most(m->work_ms, 1) + 1;
    uint64_t room = BUDGET_BYTES - least(most(m->backlog, disk_growth(n, m)), BUDGET_BYTES);
    uint64_t left_ms;

    if (!m->catching_up || !is_moving(n, m) || health_table_has(n, m->id, HEALTH_SLOW)) {
        return UNLIMITED;
    }
    if (!m->needs_snapshot) {
        return speed / 2;
    }
    /* Writing the pages to app.db is expected to take half as long as fetching them. */
    left_ms = (m->to_fetch - m->fetched + m->to_fetch / 2) * 1000 / speed + WRITE_MS;
    return least(speed / 2, room * 1000 / left_ms);
}

static uint64_t delay_limit_ms(const struct node *n)
{
    return least(DELAY_MS, n->db->options.timeout_ms / 4 + 1);
}

/* Adds the credit that the rate has earned since the last tick, as in a token bucket. */
static void refill(struct node *n, uint64_t rate, uint64_t elapsed_ms)
{
    struct throttle *t = n->throttle;
    int64_t limit;

    /* Throttling begins with FREE_BYTES of credit, so that a short catch-up slows nobody. */
    if (rate == UNLIMITED || !t->active) {
        t->active = rate != UNLIMITED;
        t->credit = FREE_BYTES;
        t->demand = 0;
        t->holding = false;
        return;
    }

    /* The waiting writers have to get through before their deadlines, even if that exceeds the budget. */
    rate = most(rate, t->demand * 1000 / delay_limit_ms(n));
    limit = (int64_t)(rate * most(BURST_MS, elapsed_ms) / 1000) + 1;
    if (t->credit < limit) {
        t->credit += (int64_t)(rate * elapsed_ms / 1000) + 1;
        t->credit = t->credit < limit ? t->credit : limit;
    }
    if (t->holding) {
        metrics_add(&n->db->metrics, METRIC_THROTTLED_MS, elapsed_ms);
    }
}

/* Measures the members that are catching up, and gives the writers credit at the lowest rate that any of them needs. */
void throttle_tick(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    struct throttle *t = n->throttle;
    uint64_t elapsed_ms = node_now(n) - t->ticked_ms, rate = UNLIMITED;

    t->ticked_ms = node_now(n);
    if (t->term != n->raft.current_term) {
        t->term = n->raft.current_term;
        memset(t->members, 0, sizeof t->members);
    }
    for (unsigned i = 0; node_is_leader(n) && i < conf->n; i++) {
        struct laggard *m = conf->servers[i].id != n->self.id ? get(n, conf->servers[i].id) : NULL;

        if (m == NULL) {
            continue;
        }

        /* A member that has restarted, was silent or has acknowledged nothing yet may be far behind. */
        if (m->incarnation != starts_known(&n->starts, m->id) ||
            (!m->catching_up && (is_silent(n, m, STALL_TIMEOUTS) || inside_match(&n->raft, i) == 0))) {
            begin(n, m);
        }
        if (m->catching_up) {
            measure(n, m, inside_match(&n->raft, i), elapsed_ms);
            m->catching_up = !has_caught_up(n, m);
            m->promoting = false;
            rate = least(rate, rate_for(n, m));
        }
    }
    refill(n, rate, elapsed_ms);
}

/* ---- proposals ---- */

/* Returns how many of the waiting entries may be proposed now, and charges them to the writers' credit. */
unsigned throttle_admit(struct node *n, const struct raft_buffer *entries, unsigned count, uint64_t transaction_ms)
{
    struct throttle *t = n->throttle;
    uint64_t bytes = 0;
    unsigned admitted = 0;

    if (!t->active || count == 0) {
        return count;
    }
    for (unsigned i = 0; i < count; i++) {
        bytes += entries[i].len + ENTRY_COST;
    }
    /* Writers that wait for the write lock are expected to write as much as the others. */
    bytes += n->waiting_writers * (bytes / count + BATCH_BLOCK) + BATCH_BLOCK;
    t->demand = t->holding ? most(t->demand, bytes) : bytes;

    /* Let one entry through after a long gap, or its origin would send it again. */
    if (t->credit <= 0 && node_now(n) - t->proposed_ms >= least(GAP_MS, delay_limit_ms(n))) {
        t->credit = 1;
    }

    /* A large transaction that has been delayed for too long passes without credit. */
    while (admitted < count && (t->credit > 0 || transaction_ms >= delay_limit_ms(n))) {
        t->credit -= (int64_t)(entries[admitted++].len + ENTRY_COST);
    }
    if (admitted != 0) {
        t->credit -= BATCH_BLOCK; /* what a write of the log can waste on disk */
        t->proposed_ms = node_now(n);
    }
    t->holding = admitted < count;
    return admitted;
}
