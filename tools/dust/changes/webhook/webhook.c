/* The webhook is a consumer of the feed. One thread reads, posts and renews the lock, so a sender that is stuck loses the lock.
 *
 *   opening ──the feed runs──▶ waiting ──the lock is taken (election.c)──▶ sending
 *                                 ▲                                           │
 *                                 └───────────────it resigns──────────────────┘
 *
 * Invariants
 *   - A request begins right after an index that was delivered, and there is one at a time. So the receiver may get a transaction
 *     again, but never one before an earlier one. Whatever is missing is named in an event with an error.
 *   - Nothing is sent once the lease may have run out. Only a pause between that check and the write can break this, and what
 *     arrives then is covered by the first invariant.
 *   - No writer and no other consumer waits for the receiver.
 *
 * Failure cases
 *   - The receiver is down or refuses: the sender tries again for ever, with longer pauses and smaller batches. After some
 *     seconds it resigns if another member is waiting, because that one may reach the receiver.
 *   - A request is too large (size_limit.h): it gets fewer transactions, and then one transaction is cut (parts.h).
 *   - The receiver is slow: the time for a request doubles until it is enough.
 *   - The feed is slow to start: the member tells the others where the webhook has to begin, but does not compete yet.
 *   - The feed cannot go on: the sender resigns, and does not compete until it can.
 *   - The feed lacks changes that were not delivered: the sender resigns. It reports the gap only if no other member takes over.
 *   - The sender is killed, paused or cut off: its lease runs out.
 *   - The sender is stopped: it goes on for a moment. It releases the lock, unless the receiver may still be working on a request. */
#include "tools/dust/changes/webhook/webhook.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>

#include "tools/dust/changes/webhook/batch.h"
#include "tools/dust/changes/webhook/election.h"
#include "tools/dust/changes/webhook/notices.h"
#include "tools/dust/changes/webhook/parts.h"
#include "tools/dust/changes/webhook/size_limit.h"
#include "tools/dust/changes/webhook/watch.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/clock.h"
#include "vfs/util/thread.h"

#define BATCH_SIZE ((uint64_t)64 << 10) /* many web frameworks refuse more than 100 KB */
#define WAIT_MS 100u
#define DRAIN_MS 200u /* after the stop, for the last transactions */
#define ABANDON_MS 600u
#define REOPEN_MS 1000u
#define BACKOFF_MIN_MS 100u
#define BACKOFF_MAX_MS 5000u
#define PATIENCE_MIN_MS 5000u /* with a receiver that fails, before another member may try */
#define PATIENCE_MAX_MS 60000u
#define TIMEOUT_MIN_MS 10000u
#define TIMEOUT_MAX_MS 600000u
#define BYTES_PER_MS 1000u /* the time for a request grows with its size */

#define RESTORED_EVENT                                                                                                 \
    "{\"op\":\"UNKNOWN\",\"reason\":\"restored\",\"error\":\"the cluster was restored, and its indexes start again. "  \
    "Forget the indexes that you have had, and read the tables again\"}"
#define LOST_EVENT                                                                                                     \
    "{\"op\":\"UNKNOWN\",\"reason\":\"position_lost\",\"error\":\"the webhook has lost its position, so changes may "  \
    "be missing. Read the tables again\"}"

struct webhook {
    struct webhook_options options;
    char dir[PATH_MAX + 8];
    pthread_t thread;
    pthread_mutex_t mutex;
    pthread_cond_t stopped;
    _Atomic uint64_t stopped_ms; /* 0: it runs */

    /* The rest is the thread's. */
    struct http_client *client;
    struct notices notices;
    struct election election;
    struct batch batch;
    struct parts parts;
    struct size_limit limit;
    struct watch watch;
    const struct body *body; /* of the present request: that of the batch, or of a part */
    uint32_t cause;          /* of its failure */
    bool is_restored;
    char probe[64];   /* a body without messages */
    uint64_t padding; /* the spaces that are sent before it */

    enum candidacy candidacy;
    uint64_t resigned_at; /* what had been delivered then */
    uint64_t batch_size, timeout_ms, backoff_ms, patience_ms;
    uint64_t failing_ms; /* since when this sender has failed; 0: it has not */
    bool may_skip;
    bool has_tried_omitting; /* the present request is the attempt without a large row */
    bool has_abandoned_request;
};

static uint64_t within(uint64_t value, uint64_t min, uint64_t max)
{
    return value < min ? min : value > max ? max : value;
}

/* Sleeps for `ms`, or until the webhook is stopped. Returns false if the webhook is to end. */
static bool pause_for(struct webhook *w, unsigned ms)
{
    const struct timespec until = deadline_in_ms(ms);

    pthread_mutex_lock(&w->mutex);
    while (w->stopped_ms == 0 && pthread_cond_timedwait(&w->stopped, &w->mutex, &until) == 0) {
    }
    pthread_mutex_unlock(&w->mutex);
    return w->stopped_ms == 0;
}

/* Resolves a place in the feed to a cursor, and notes whether the cluster was restored. `after` is as in a
 * feed_query. */
static int find_cursor(struct webhook *w, const struct feed_cursor *after, struct feed_cursor *out, struct err *e)
{
    struct feed_reader *reader;
    int rv = feed_reader_open(&(struct feed_query){.path = w->options.path, .after = after}, &reader, e);

    if (rv == DUST_OK) {
        *out = feed_reader_cursor(reader);
        w->is_restored = feed_reader_is_restored(reader);
        feed_reader_close(reader);
    }
    return rv;
}

/* ---- sending ---- */

static bool has_stopped_for(const struct webhook *w, unsigned ms)
{
    uint64_t stopped_ms = w->stopped_ms;

    return stopped_ms != 0 && clock_ms() - stopped_ms >= ms;
}

/* Decides whether this member may begin more work. It also renews the lock and reports the webhook's health, when those
 * are due. */
static bool may_go_on(struct webhook *w)
{
    watch_tick(&w->watch, &w->election);
    return !has_stopped_for(w, DRAIN_MS) && election_keep(&w->election) && w->election.news == CLAIM_KEPT;
}

/* In these callbacks, `user` points to the pointer to the webhook. */
static bool is_reading_cancelled(const void *user)
{
    return !may_go_on(*(struct webhook *const *)user);
}

/* Decides whether a request under way must be given up. After a stop it gets longer than new work does, and a lock that
 * is to move does not end it. */
static bool is_request_cancelled(const void *user)
{
    struct webhook *w = *(struct webhook *const *)user;

    watch_tick(&w->watch, &w->election);
    return has_stopped_for(w, ABANDON_MS) || !election_keep(&w->election);
}

static int read_body(const void *user, uint64_t offset, void *out, size_t len, struct err *e)
{
    return body_read((*(struct webhook *const *)user)->body, offset, out, len, e);
}

/* Produces a range of a probe's body, which is `padding` spaces and then the text. */
static int read_probe(const void *user, uint64_t offset, void *out, size_t len, struct err *e)
{
    const struct webhook *w = *(struct webhook *const *)user;
    uint64_t text_at = offset > w->padding ? offset : w->padding;

    (void)e;
    memset(out, ' ', len);
    if (text_at < offset + len) {
        memcpy((char *)out + (text_at - offset), w->probe + (text_at - w->padding), offset + len - text_at);
    }
    return DUST_OK;
}

/* Posts one request, with a time limit that grows with its size. `r` needs only its size, `read` and `cause`. */
static int send_request(struct webhook *w, struct http_client_request r, struct err *e)
{
    char header[32];

    snprintf(header, sizeof header, "Dust-History: %08" PRIx32, w->election.cluster);
    r.header = header;
    r.timeout_ms = w->timeout_ms + r.size / BYTES_PER_MS;
    r.is_cancelled = is_request_cancelled;
    r.user = &w;
    return w->options.http->send(w->client, &r, e);
}

/* Sends an empty payload that is padded to `size` bytes, to see whether the receiver takes that much. The padding comes
 * first, because a parser may stop reading at the end of the value. */
static uint32_t send_probe(void *user, uint64_t size)
{
    struct webhook *w = user;
    uint32_t cause = CAUSE_OTHER;
    struct http_client_request r = {.read = read_probe, .cause = &cause};
    struct err ignored;
    int rv;

    snprintf(w->probe, sizeof w->probe, "{\"node_id\":\"%" PRIu64 "\",\"payload\":[]}", w->election.claim.seen.member);
    r.size = within(size, strlen(w->probe), UINT64_MAX);
    w->padding = r.size - strlen(w->probe);
    rv = send_request(w, r, &ignored);
    if (rv == DUST_INTERRUPTED) {
        return CAUSE_OTHER;
    }
    return rv == DUST_OK ? PROBE_ACCEPTED : cause;
}

static struct batch_request batch_request_of(struct webhook *const *user)
{
    const struct webhook *w = *user;
    const struct election *el = &w->election;
    uint64_t limit = size_limit_bytes(&w->limit);

    return (struct batch_request){w->options.path, el->claim.seen.member,
        {.index = election_position(el), .cluster = el->cluster}, within(w->batch_size, 1, limit), w->may_skip,
        is_reading_cancelled, user, limit};
}

/* Replaces the batch with the next transactions to deliver. */
static int fill(struct webhook *w, struct err *e)
{
    struct batch_request r;
    int rv;

    parts_clear(&w->parts);
    size_limit_expire(&w->limit);
    r = batch_request_of(&w);

    /* No position is known, so the receiver first has to be told that the webhook begins again. */
    if (w->election.delivered == 0) {
        return batch_announce(&w->batch, &r, w->election.is_restored ? RESTORED_EVENT : LOST_EVENT, e);
    }
    rv = batch_fill(&w->batch, &r, WAIT_MS, e);
    if (rv == DUST_OK && w->batch.gap_end != 0) {
        notice_gap(&w->notices, r.after.index, w->batch.gap_end);
    } else if (rv == DUST_OK && w->batch.n != 0) { /* a member whose feed begins there lacks nothing */
        election_note_delivered(&w->election, w->batch.first - 1);
    }
    return rv;
}

static bool sends_part(const struct webhook *w)
{
    return w->body == &w->parts.body;
}

/* Makes the next part the body of the request, if the batch is one transaction that has to be split. */
static int choose_body(struct webhook *w, struct err *e)
{
    const struct batch_request r = batch_request_of(&w);
    struct parts *p = &w->parts;
    bool is_split = p->done != 0 || p->omits_row || size_limit_must_split(&w->limit, w->batch.body.size);

    if (w->batch.n != 1 || !is_split) {
        return DUST_OK;
    }
    w->body = &p->body;

    /* All parts of a transaction must be numbered in the same way. */
    p->has_whole_index = p->done == 0 ? w->limit.refuses_fractions : p->has_whole_index;
    return parts_cut(p, &w->batch, &r, e);
}

/* Adjusts the size limit after a request has failed. Returns true if the next one will be smaller. */
static bool learn_size(struct webhook *w, struct err *e)
{
    struct parts *p = &w->parts;
    bool is_one_event = sends_part(w) && p->n == 1;
    bool is_large_row = is_one_event && !p->omits_row && p->len > SMALL_REQUEST;
    enum size_verdict verdict;

    /* One row cannot be split. If it is refused as too large, try once with an error in its place. */
    p->omits_row = is_large_row && w->cause == STATUS_TOO_LARGE && !w->has_tried_omitting;
    w->has_tried_omitting = p->omits_row;
    if (p->omits_row) {
        return true;
    }
    if (w->batch.n == 1 && !sends_part(w)) {
        verdict = size_limit_note_whole_failure(&w->limit, w->body->size, w->cause, send_probe, w);
    } else {
        verdict = size_limit_note_failure(&w->limit, w->body->size, w->cause, !is_one_event);
    }

    /* The receiver rejects even a small first part, so the form of its index may be the cause. Try the other form. */
    if (verdict == SIZE_NOT_THE_CAUSE && sends_part(w) && p->done == 0 && p->total > 1 &&
        (w->cause == 400 || w->cause == 422)) {
        w->limit.refuses_fractions = !w->limit.refuses_fractions;
    }
    if (verdict != SIZE_LOWERED && w->body->size > SMALL_REQUEST) {
        err_add(e, " (the request has %" PRIu64 " bytes)", w->body->size);
    }

    /* Discard the batch, so that it is filled again under the new limit. */
    if (verdict == SIZE_LOWERED && w->batch.n > 1) {
        w->batch.n = 0;
    }
    return verdict == SIZE_LOWERED;
}

/* Sends the batch, or its next part. DUST_TOOBIG: a smaller request can follow at once. A trial with parts does not
 * pause, so that a receiver that is just failing is unlikely to recover during it. */
static int post_batch(struct webhook *w, struct err *e)
{
    bool is_one_transaction = w->batch.n == 1;
    int rv = choose_body(w, e);
    uint64_t began_ms = clock_ms(), took_ms;

    if (rv != DUST_OK) {
        return rv;
    }
    rv = send_request(w, (struct http_client_request){.size = w->body->size, .read = read_body, .cause = &w->cause}, e);
    took_ms = clock_ms() - began_ms;
    w->has_abandoned_request = rv == DUST_INTERRUPTED;
    if (rv != DUST_OK && rv != DUST_INTERRUPTED && learn_size(w, e)) {
        return w->cause == STATUS_TOO_LARGE || is_one_transaction ? DUST_TOOBIG : rv;
    }

    /* The next request gets twice as long as this one took, so the time doubles after a timeout. */
    if (rv == DUST_OK || rv == DUST_BUSY) {
        w->timeout_ms = within(2 * took_ms, TIMEOUT_MIN_MS, TIMEOUT_MAX_MS);
    }
    return rv;
}

/* Logs what the receiver has just accepted, if that is of note, and forgets the earlier failures. */
static void note_accepted(struct webhook *w)
{
    if (w->election.delivered == 0) {
        notice_beginning(&w->notices, w->election.is_restored);
    }
    if (sends_part(w) && w->parts.omits_row) {
        notice_omitted_row(&w->notices, w->batch.first, w->parts.len);
    } else if (sends_part(w) && w->parts.total > 1) {
        notice_split(&w->notices, w->batch.first, w->limit.bytes);
    }
    if (w->parts.omits_row || w->batch.gap_end != 0) {
        watch_note_loss(&w->watch);
    }
    notice_delivery(&w->notices);
    watch_note_success(&w->watch);
    size_limit_note_success(&w->limit);

    /* back_off halves the size of a batch. It grows again by an eighth with each success. */
    w->batch_size = within(w->batch_size + w->batch_size / 8 + 1, 1, BATCH_SIZE);
    w->failing_ms = w->backoff_ms = 0;
    w->patience_ms = PATIENCE_MIN_MS;
    w->may_skip = w->has_tried_omitting = false;
}

/* Advances the delivered index, unless the transaction has further parts. An empty batch advances it too. */
static void note_success(struct webhook *w)
{
    if (w->batch.n != 0) {
        note_accepted(w);
    }
    if (sends_part(w) && !parts_advance(&w->parts)) {
        return;
    }
    election_note_delivered(&w->election, w->batch.index);
    w->batch.n = 0;
}

/* Notes a failure, and pauses before the next attempt. Returns true if this member should resign. */
static bool back_off(struct webhook *w, const struct err *e)
{
    uint64_t until;

    notice_failure(&w->notices, election_position(&w->election), e);
    watch_note_failure(&w->watch, &w->election, w->cause, e);
    if (w->failing_ms == 0) {
        w->failing_ms = clock_ms();
    }
    w->backoff_ms = within(2 * w->backoff_ms, BACKOFF_MIN_MS, BACKOFF_MAX_MS);
    if (w->batch.n > 1) { /* it may be too large or too slow for the receiver */
        w->batch_size = within(w->batch.body.size, 2, w->batch_size + 1) / 2;
        w->batch.n = 0;
    }

    /* Sleep in short steps, because may_go_on has to renew the lock. */
    for (until = clock_ms() + w->backoff_ms; clock_ms() < until && may_go_on(w);) {
        if (!pause_for(w, BACKOFF_MIN_MS)) {
            return true;
        }

        /* Another member may reach the receiver. The wait doubles each time, so that the lock moves less often while it
         * is down for all. */
        if (clock_ms() - w->failing_ms >= w->patience_ms && election_has_rival(&w->election)) {
            w->patience_ms = within(2 * w->patience_ms, PATIENCE_MIN_MS, PATIENCE_MAX_MS);
            return true;
        }
    }
    return false;
}

static bool is_feed_down(int rv)
{
    return rv == DUST_NOLEADER || rv == DUST_NOTFOUND || rv == DUST_AGAIN || rv == DUST_MISUSE;
}

/* Fills a new batch if there is none. A batch stays until all of it has been delivered, or a smaller one is needed. */
static int prepare_batch(struct webhook *w, struct err *e)
{
    int rv = DUST_OK;

    if (w->batch.n == 0) {
        rv = fill(w, e);
    }
    w->body = &w->batch.body;
    w->cause = CAUSE_OTHER;
    return rv;
}

static int send_batch(struct webhook *w, struct err *e)
{
    notice_backlog(&w->notices, w->election.delivered, w->batch.time_us);
    if (w->batch.n == 0) {
        return DUST_OK;
    }
    return post_batch(w, e);
}

/* Acts on the outcome of one attempt: advances after a success, and pauses or resigns after a failure. */
static void finish_attempt(struct webhook *w, int rv, const struct err *e)
{
    bool should_resign;

    if (rv == DUST_OK) {
        note_success(w);
        return;
    }
    if (rv == DUST_INTERRUPTED || rv == DUST_TOOBIG) {
        return; /* these need no pause */
    }
    should_resign = back_off(w, e);
    if (should_resign) {
        w->candidacy = CANDIDACY_FAILING;
    }
}

static void log_lock_news(struct webhook *w)
{
    if (w->election.news == CLAIM_LOST) {
        notice_resigning(&w->notices, "this one could not renew the lock in time");
    } else if (w->election.news != CLAIM_KEPT) {
        notice_resigning(&w->notices, "the lock is to move");
    }
}

/* Sends until this member has to resign, and sets `candidacy`. Returns an error if the feed has to be opened again. */
static int send_changes(struct webhook *w, struct err *e)
{
    w->candidacy = CANDIDACY_READY;
    while (w->candidacy == CANDIDACY_READY) {
        bool may_send = may_go_on(w); /* this also renews the lock */
        int rv;

        if (!may_send) {
            break;
        }
        rv = prepare_batch(w, e);
        if (rv == DUST_STALE) {
            w->candidacy = CANDIDACY_GAP;
            notice_lacking(&w->notices);
            return DUST_OK;
        }
        if (is_feed_down(rv)) {
            notice_resigning(&w->notices, e->text);
            return rv;
        }
        if (rv == DUST_OK) {
            rv = send_batch(w, e);
        }
        finish_attempt(w, rv, e);
    }
    log_lock_news(w);
    return DUST_OK;
}

/* Sends changes for as long as this member holds the lock, and then resigns. */
static int hold_lock(struct webhook *w, struct err *e)
{
    struct feed_cursor oldest = {.index = INT64_MAX};
    struct err ignored;
    int rv;

    notice_sending(&w->notices, election_position(&w->election));

    /* Changes may be left out only if no other member has taken the lock to send them. */
    w->may_skip = w->election.is_last_resort;
    w->failing_ms = 0;
    w->has_abandoned_request = false;
    rv = send_changes(w, e);
    batch_free(&w->batch);
    parts_clear(&w->parts);

    /* The members compare where their feeds begin, so that the one with the shortest gap takes over. */
    if (w->candidacy == CANDIDACY_GAP) {
        (void)find_cursor(w, &(struct feed_cursor){.index = 0}, &oldest, &ignored);
        w->election.gap_end = oldest.index;
    }

    /* The receiver may still be working on an abandoned request. The lease is then left to run out, which delays the
     * next sender. */
    election_resign(&w->election, !w->has_abandoned_request && w->election.news != CLAIM_LOST);
    w->resigned_at = w->election.delivered;
    return rv;
}

/* ---- waiting ---- */

/* Returns how this member competes for the lock. Its earlier failures are forgotten once another member has
 * delivered. */
static enum candidacy candidacy_of(struct webhook *w)
{
    char trouble[ERR_TEXT_MAX];

    if (w->election.delivered != w->resigned_at) { /* another member has delivered */
        w->resigned_at = w->election.delivered;
        w->candidacy = CANDIDACY_READY;
        w->backoff_ms = w->limit.suspect_ms = 0;
        w->notices.has_failed = w->notices.is_behind = false;
    }
    return feed_state_is_running(w->election.state) && !feed_state_trouble(w->election.state, trouble) ? w->candidacy
                                                                                                       : CANDIDACY_NONE;
}

/* Decides whether a failure to take the lock is temporary, so that the election can stay open. */
static bool is_temporary(int rv)
{
    return rv == DUST_AGAIN || rv == DUST_BUSY || rv == DUST_NOLEADER || rv == DUST_STALE || rv == DUST_VOID ||
           rv == DUST_UNKNOWN;
}

/* Tells the lock's claim whether to keep waiting. Only a ready member does, because any other has to look again whether
 * a better one wants the lock. */
static bool waits_if_ready(void *ctx)
{
    struct webhook *w = ctx;

    watch_tick(&w->watch, &w->election);
    return w->stopped_ms == 0 && candidacy_of(w) == CANDIDACY_READY;
}

/* Tries for the lock, and sends whenever it has it, until the webhook stops or the feed has to be opened again. */
static int compete(struct webhook *w, struct err *e)
{
    int rv;

    w->election.claim.keeps_waiting = waits_if_ready;
    w->election.claim.ctx = w;
    do {
        rv = election_try(&w->election, candidacy_of(w), e);
        notice_election(&w->notices, rv, e);
        watch_tick(&w->watch, &w->election);
        if (rv == DUST_OK) {
            rv = hold_lock(w, e);
        } else if (is_temporary(rv)) {
            rv = DUST_OK;
        }
    } while (rv == DUST_OK && pause_for(w, ELECTION_LOOK_MS));
    feed_status_withdraw(&w->watch.status);
    return rv;
}

/* Finds the feed's oldest cursor. While the feed starts, this member takes part in the election without competing, so that
 * a member whose feed is quicker does not begin the webhook after this one's start. */
static int await_feed(struct webhook *w, struct feed_cursor *oldest, struct err *e)
{
    const struct feed_cursor zero = {.index = 0};
    int rv = find_cursor(w, &zero, oldest, e);
    struct err ignored;

    if (rv == DUST_OK || w->options.start.cluster == 0) {
        return rv;
    }
    if (election_open(&w->election, w->options.path, w->options.start, false, &ignored) == DUST_OK) {
        do {
            (void)election_try(&w->election, CANDIDACY_NONE, &ignored);
        } while (pause_for(w, ELECTION_LOOK_MS) && (rv = find_cursor(w, &zero, oldest, e)) == DUST_AGAIN);
    }
    election_close(&w->election);
    return rv;
}

/* Opens the election once the feed runs, and takes part in it. If the webhook has no start in the feed's cluster, the
 * feed is sent from its beginning. */
static int open_and_compete(struct webhook *w, struct err *e)
{
    const struct feed_cursor start = w->options.start;
    struct feed_cursor oldest;
    int rv = await_feed(w, &oldest, e);

    if (rv != DUST_OK) {
        return rv == DUST_NOTFOUND ? DUST_AGAIN : rv;
    }
    rv = election_open(
        &w->election, w->options.path, start.cluster == oldest.cluster ? start : oldest, w->is_restored, e);
    if (rv == DUST_OK) {
        rv = compete(w, e);
    }
    election_close(&w->election);
    return rv;
}

static void *run(void *user)
{
    struct webhook *w = user;
    struct err e;
    int rv;

    prctl(PR_SET_NAME, "dust-webhook");
    do {
        rv = open_and_compete(w, &e);
        notice_election(&w->notices, rv, &e);
    } while (pause_for(w, rv == DUST_AGAIN ? ELECTION_LOOK_MS : REOPEN_MS));
    return NULL;
}

/* ---- starting and stopping ---- */

static void free_webhook(struct webhook *w)
{
    w->options.http->close(w->client);
    pthread_cond_destroy(&w->stopped);
    pthread_mutex_destroy(&w->mutex);
    free(w);
}

/* Stores where a new webhook begins, so that it still begins there if this process is killed before it has sent anything. */
static int store_start(const struct webhook_options *options, struct err *e)
{
    struct feed_state *state;
    int rv = feed_state_open(options->path, &state, e);

    if (rv == DUST_OK && options->start.cluster != 0) {
        (void)feed_state_webhook_start(state, options->start.cluster, options->start.index);
    }
    feed_state_close(state);
    return rv;
}

/* Creates the webhook's HTTP client, and starts its thread. */
int webhook_start(const struct webhook_options *options, struct webhook **out, struct err *e)
{
    struct webhook *w = calloc(1, sizeof *w);
    int rv, errnum;

    if (w == NULL) {
        return out_of_memory(e);
    }
    w->options = *options;
    data_dir(w->dir, sizeof w->dir, options->path);
    w->batch.body.dir = w->parts.body.dir = w->dir;
    w->watch.path = options->path;
    w->notices = (struct notices){.origin = options->origin, .log = options->log};
    w->batch_size = BATCH_SIZE;
    w->timeout_ms = TIMEOUT_MIN_MS;
    w->patience_ms = PATIENCE_MIN_MS;
    pthread_mutex_init(&w->mutex, NULL);
    cond_init_monotonic(&w->stopped);
    rv = options->http->open(options->url, &w->client, e);
    if (rv == DUST_OK) {
        rv = store_start(options, e);
    }
    if (rv == DUST_OK && (errnum = thread_begin(&w->thread, run, w)) != 0) {
        rv = err_sys(e, errnum, "cannot start a thread");
    }
    if (rv != DUST_OK) {
        free_webhook(w);
        return rv;
    }
    *out = w;
    return DUST_OK;
}

void webhook_stop(struct webhook *w)
{
    pthread_mutex_lock(&w->mutex);
    w->stopped_ms = clock_ms();
    pthread_cond_signal(&w->stopped);
    pthread_mutex_unlock(&w->mutex);
    pthread_join(w->thread, NULL);
    free_webhook(w);
}
