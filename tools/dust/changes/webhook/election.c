/* The sender is the holder of the named lock WEBHOOK_LOCK (ext/sql/lock_claim.h). The lock's token is never set on a connection,
 * so it fences no write.
 *
 * Four numbers travel with the rounds of raft/lease/lock_renewal.h. Every member keeps the highest value of each in memory:
 *   - The last index that was delivered, under a token that no grant has. Members with a webhook also store it.
 *   - The earliest index at which a member was started with the webhook, counted down from INT64_MAX, under another. A new webhook
 *     begins there, so it does not matter which member takes the lock first, or whether that one dies at once. A member shares it even
 *     while its feed starts, and members with a webhook store it.
 *   - The earliest end of a gap after the delivered index, likewise. The member that has it takes the lock before the others.
 *   - The best `enum rival` among the waiting members, under the holder's own token.
 *
 * Invariants
 *   - No member's `delivered` is higher than what the receiver has accepted, or than where the webhook began.
 *   - election_keep is false before any other member may take the lock, and stays so.
 *
 * Failure cases
 *   - A round is lost, or a stored index is old after a loss of power: the next holder repeats more.
 *   - All members were restarted: each tells the others what it has stored. One that has nothing listens for a second first.
 *   - Every member that has stored the index is lost, and all others were restarted: the webhook begins as a new one. The
 *     receiver is told, if the lock shows that there was a sender.
 *   - The cluster is restored or recovered: it has another id, which is part of the tokens, so the webhook begins as a new one.
 *     Nothing counts as delivered until the receiver has been told, so the next holder tells it if this one cannot. */
#include "tools/dust/changes/webhook/election.h"

#include "vfs/util/clock.h"

#define SHARE_MS 400u /* while waiting */
#define LISTEN_MS 1000u
#define FAILING_WAIT_MS 1000u
#define GAP_WAIT_MS 3000u

enum rival { RIVAL_NONE, RIVAL_WITH_GAP, RIVAL_COMPLETE };

/* The token of a grant is an index of the log. */
#define DELIVERED_TOKEN(cluster) ((uint64_t)1 << 62 | (cluster))
#define START_TOKEN(cluster) ((uint64_t)1 << 61 | (cluster))
#define GAP_TOKEN(delivered) ((uint64_t)1 << 60 | (delivered))

int election_open(struct election *el, const char *path, struct feed_cursor start, bool is_restored, struct err *e)
{
    int rv;

    *el = (struct election){.claim = {.name = WEBHOOK_LOCK, .waits = true}, .cluster = start.cluster};
    el->is_restored = is_restored;
    rv = feed_state_open(path, &el->state, e);
    if (rv != DUST_OK) {
        return rv;
    }
    /* 0 means that nothing is known, and the first entry of a log is no transaction. */
    el->start = feed_state_webhook_start(el->state, el->cluster, start.index != 0 ? start.index : 1);
    return member_file_open(&el->claim.file, path, e);
}

void election_close(struct election *el)
{
    member_file_close(&el->claim.file);
    feed_state_close(el->state);
}

/* ---- the numbers ---- */

void election_note_delivered(struct election *el, uint64_t index)
{
    uint64_t stored = feed_state_delivered(el->state, el->cluster);

    /* The index only ever rises, to the highest of the given, the known and the stored one. */
    el->delivered = index > el->delivered ? index : el->delivered;
    el->delivered = stored > el->delivered ? stored : el->delivered;
    if (el->delivered != stored) {
        feed_state_set_delivered(el->state, el->cluster, el->delivered);
    }
}

/* Sends a round, and takes in the answers to the earlier ones. */
static void share(struct election *el)
{
    struct dfile *f = el->claim.file.f;

    election_note_delivered(el, 0);
    election_note_delivered(el, member_api->share_progress(f, DELIVERED_TOKEN(el->cluster), el->delivered));

    /* Until something is delivered, the members agree on the earliest start. A round keeps the highest value, so the
     * index is counted down. */
    if (el->delivered == 0) {
        el->start = INT64_MAX - member_api->share_progress(f, START_TOKEN(el->cluster), INT64_MAX - el->start);
        member_api->probe(f, START_TOKEN(el->cluster));
        feed_state_lower_webhook_start(el->state, el->cluster, el->start);
    }
    el->shared_ms = clock_ms();
    if (member_api->probe(f, DELIVERED_TOKEN(el->cluster)) != 0 && el->answered_ms == 0) {
        el->answered_ms = el->shared_ms;
    }
}

/* Shares where this member's gap ends, and learns whether another member's ends earlier. */
static void compare_gaps(struct election *el)
{
    uint64_t own = INT64_MAX - el->gap_end;

    el->has_shortest_gap = member_api->share_progress(el->claim.file.f, GAP_TOKEN(el->delivered), own) == own;
    member_api->probe(el->claim.file.f, GAP_TOKEN(el->delivered));
}

bool election_has_rival(struct election *el)
{
    return member_api->share_progress(el->claim.file.f, el->claim.token, RIVAL_NONE) >=
           (el->is_last_resort ? RIVAL_WITH_GAP : RIVAL_COMPLETE);
}

/* ---- waiting ---- */

/* Decides whether this member may try to take the lock now. */
static bool may_compete(const struct election *el, enum candidacy candidacy)
{
    uint64_t now = clock_ms();

    /* The worse the candidate, the longer it leaves a free lock to the others. */
    unsigned gap_ms = el->has_shortest_gap ? GAP_WAIT_MS : 2 * GAP_WAIT_MS;
    unsigned wait_ms = candidacy == CANDIDACY_GAP ? gap_ms : candidacy == CANDIDACY_FAILING ? FAILING_WAIT_MS : 0;

    /* It must have heard from a majority. If it knows no delivered index, it first listens for one. */
    return candidacy != CANDIDACY_NONE && el->answered_ms != 0 &&
           (el->delivered != 0 || now - el->answered_ms >= LISTEN_MS) &&
           (el->free_ms == 0 || now - el->free_ms >= wait_ms);
}

/* Notes that the lock is held, and tells the holder that a rival is waiting. */
static void note_holder(struct election *el, const struct lock_row *holder, enum candidacy candidacy)
{
    el->free_ms = 0;
    if (holder->member != el->claim.seen.member) {
        el->had_sender = true;
    }
    if (candidacy == CANDIDACY_GAP) {
        member_api->share_progress(el->claim.file.f, holder->token, RIVAL_WITH_GAP);
    } else if (candidacy != CANDIDACY_NONE) {
        member_api->share_progress(el->claim.file.f, holder->token, RIVAL_COMPLETE);
    }
}

static bool is_round_due(const struct election *el)
{
    bool is_uninformed = el->delivered == 0 || el->answered_ms == 0;

    return is_uninformed || clock_ms() - el->shared_ms >= SHARE_MS;
}

static bool has_been_free_for(const struct election *el, unsigned ms)
{
    return el->free_ms != 0 && clock_ms() - el->free_ms >= ms;
}

/* Takes up the sender's role, once the lock has been taken. */
static void begin_holding(struct election *el)
{
    bool is_new_webhook;

    share(el);

    /* A new webhook begins without a notice. In the other cases `delivered` stays 0 until the receiver has been
     * told. */
    is_new_webhook = el->delivered == 0 && !el->is_restored && !el->had_sender;
    if (is_new_webhook) {
        election_note_delivered(el, el->start);
        share(el);
    }
    el->news = CLAIM_KEPT;
    el->renewed_ms = 0;
    el->free_ms = 0;
}

/* Takes one step in the election of the sender: looks at the lock, and tries to take it if this member may. */
int election_try(struct election *el, enum candidacy candidacy, struct err *e)
{
    struct lock_claim *claim = &el->claim;
    const struct lock_row *holder;
    int rv = member_api->read_locks(claim->file.f, &claim->seen, e);

    if (rv != DUST_OK) {
        el->free_ms = 0;
        return rv == DUST_AGAIN ? DUST_BUSY : rv;
    }
    holder = lock_table_find(&claim->seen.table, claim->name);
    if (holder != NULL) {
        note_holder(el, holder, candidacy);
    } else if (el->free_ms == 0) {
        el->free_ms = clock_ms();
    }
    if (is_round_due(el)) {
        share(el);
    }
    if (holder == NULL && candidacy == CANDIDACY_GAP) {
        compare_gaps(el);
    }
    el->is_last_resort = has_been_free_for(el, GAP_WAIT_MS) && candidacy == CANDIDACY_GAP;
    if (!may_compete(el, candidacy)) {
        return DUST_AGAIN;
    }
    rv = claim_try(claim, e);
    if (rv != DUST_OK) {
        return rv;
    }
    begin_holding(el);
    return DUST_OK;
}

/* ---- holding ---- */

/* Decides whether the lock's lease still lasts. Once it has run out, the lock stays lost. */
static bool is_in_lease(struct election *el)
{
    el->news = clock_boot_ms() < claim_deadline(&el->claim).stop_ms ? el->news : CLAIM_LOST;
    return el->news != CLAIM_LOST;
}

bool election_keep(struct election *el)
{
    if (is_in_lease(el) && clock_ms() - el->renewed_ms >= CLAIM_RENEW_MS) {
        el->renewed_ms = clock_ms();
        el->news = claim_renew(&el->claim);
        share(el);
    }
    return is_in_lease(el);
}

void election_resign(struct election *el, bool releases)
{
    /* Pass the delivered index on before another member can take the lock. */
    share(el);
    if (releases) {
        claim_release(&el->claim);
    }
    el->claim.token = 0;
}
