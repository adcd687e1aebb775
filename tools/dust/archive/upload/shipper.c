/* The archivers of a cluster agree through the target alone. A log object's name follows from the object before it, and
 * it is written only if that name is free. Whoever wrote the last object uploads; the others watch.
 *
 *   detached ──the tail is this member's, or it writes the start──▶ uploader ◀──the archive falls behind──┐
 *      ▲  └──the tail is another member's──▶ idle ◀─────the name is taken──┘                              │
 *      │                                       └─────────────────────────────────────────────────────────┘
 *      └──any failure, after a pause
 *
 * Invariants
 *   - Only committed transactions are uploaded, and each only after its parent. So it does not matter who uploads.
 *   - Nothing is written to another cluster's generation, or after a tail that the member's log contradicts.
 *   - At most one object's worth of the log is in memory. The rest waits in the member's own log.
 *
 * Failure cases
 *   - The uploader or its member dies, or is cut off: an idle archiver takes over within two intervals.
 *   - Two upload at once: one notices the other (appender.c), becomes idle, and waits longer the next time.
 *   - A request fails, perhaps after the target has stored the object: the tail is looked up again, and the appender
 *     settles that request.
 *   - The member has compacted the entries after the tail: a gap is recorded, and the log goes on from a new snapshot.
 *   - The process was suspended, and what followed its tail has expired meanwhile: it looks at `latest` first.
 *   - The archive is deleted, and only a `latest` that was written just afterwards is left: the log begins again. */
#include "tools/dust/archive/upload/shipper.h"

#include <inttypes.h>

#include "tools/dust/archive/core/succession.h"
#include "tools/dust/archive/upload/appender.h"
#include "tools/dust/archive/upload/destination.h"
#include "tools/dust/archive/upload/source.h"
#include "vfs/util/clock.h"
#include "vfs/util/wall_clock.h"

#define LOG_OBJECT_BYTES ((size_t)4 << 20) /* an object is uploaded at once when it has this much */
#define MARK_EVERY_MS 10000u
#define TAIL_LASTS_MS 10000u
#define TAKEOVER_DELAY_MS 300u /* how long after the interval an idle archiver takes over, at first */
#define TAKEOVER_DELAY_MAX_MS 10000u
#define TAKEOVER_DELAY_LASTS_MS 600000u
#define STAGGER_STEPS 4
#define STAGGER_MS 50
#define GAP_WAIT_MS 2000u /* for a member that still has the entries */

_Static_assert(LOG_OBJECT_BYTES + LOG_RECORDS_MAX <= OBJECT_BODY_MAX, "a log object has to fit");

/* A copy of what is shared, for one step. */
struct situation {
    struct node_version head;
    uint64_t shipped_ms, keep_ms, urgent_index;
    uint64_t snapshot; /* as in struct header */
    bool is_finishing; /* it is to upload without delay */
    bool has_finished;
    bool must_sign_off;
};

struct shipper {
    struct destination *d;
    const struct archiver_options *options;
    struct archive archive;
    sqlite3 *db;
    struct situation now;

    bool is_attached, is_uploader;
    bool was_deleted;  /* the generation has vanished since the last attachment */
    bool is_checked;   /* the tail has been compared with the member's log */
    bool has_diverged; /* that has failed, for this tail: */
    struct point diverged;
    struct log_tail tail;
    struct appender appender;
    uint64_t confirmed_ms; /* when the tail was last known to be the last object */

    struct buffer records; /* read from the member, and not uploaded yet */
    struct log_cursor read;

    uint64_t uploaded_ms, marked_ms, tail_seen_ms, entries_lost_ms;
    uint64_t takeover_delay_ms, race_lost_ms;
    uint64_t yields_until_ms; /* the other uploader needs two objects to get past this one's last */

    bool is_failing;
    uint64_t failed_at; /* where the log ended then; UINT64_MAX: not known yet */
};

/* ---- the shared state ---- */

static bool has_finished(const struct destination *d)
{
    return destination_has_reached_goal(d) && d->progress.tail.to.head_index >= d->awaited;
}

/* Copies what the other threads share, so that the step can run without the mutex. */
static void copy_shared_state(struct shipper *s)
{
    struct destination *d = s->d;

    destination_lock(d);
    destination_measure(d);
    s->now = (struct situation){.head = d->archiver->head,
        .shipped_ms = d->shipped_ms,
        .keep_ms = d->keep_ms,
        .urgent_index = d->urgent_index,
        .snapshot = d->has_snapshot ? d->snapshot.index + 1 : 0,
        .is_finishing = d->archiver->has_goal,
        .has_finished = has_finished(d),
        .must_sign_off = destination_has_reached_goal(d) && !d->archiver->is_thorough && !d->has_signed_off};

    /* The snapshotter sets `must_attach` when the generation has vanished from the target. */
    s->is_attached = s->is_attached && !d->must_attach;
    s->was_deleted = s->was_deleted || d->must_attach;
    d->must_attach = false;
    destination_unlock(d);
}

/* Tells the other threads where the archived log stands, and updates this step's copy of what follows from that. */
static void publish(struct shipper *s)
{
    struct destination *d = s->d;
    struct progress *p = &d->progress;

    destination_lock(d);
    if (s->tail.exists && (!p->has_tail || p->tail.to.at.index != s->tail.header.to.at.index)) {
        d->log_moved_ms = d->moved_ms = clock_ms();
    }
    p->has_tail = s->tail.exists && !s->has_diverged;
    p->tail = s->tail.header;
    p->generation = s->archive.generation;
    p->is_uploader = s->is_uploader;

    /* An uploader is not done until `latest` names the tail and the newest snapshot. */
    d->is_settled =
        s->is_checked &&
        (!s->is_uploader || (s->tail.is_marked && (!d->has_snapshot || s->tail.header.snapshot > d->snapshot.index)));
    destination_measure(d);
    s->now.shipped_ms = d->shipped_ms;
    s->now.has_finished = has_finished(d);
    destination_unlock(d);
}

static void drop_records(struct shipper *s)
{
    s->records.len = 0;
    s->read = s->tail.header.to.at;
}

static void set_role(struct shipper *s, bool is_uploader)
{
    if (is_uploader != s->is_uploader) {
        destination_log(s->d, is_uploader ? "this member uploads" : "another member uploads; this one stands by");
    }
    if (!is_uploader) {
        appender_step_back(&s->appender);
    }
    s->is_uploader = is_uploader;
}

/* ---- finding the tail ---- */

static int refuse_history(struct shipper *s, struct err *e)
{
    s->has_diverged = true;
    s->diverged = s->tail.header.to;
    return err_set(e, DUST_REFUSED,
        "the archive has another history: this member's log does not lead to its index %" PRIu64
        ". Were the members' files restored from a copy? Nothing is written to it. Archive to a new URL. Or, if this "
        "copy replaces the cluster for good, stop it, run `dust recover --in-place`, and start it again",
        s->tail.header.to.head_index);
}

/* Creates the target's directory if it is missing. With --restore-if-empty it refuses to do so where a file system may
 * only be unmounted. */
static int create_target(struct shipper *s, struct err *e)
{
    int doubt = target_check_absence(s->archive.target, e);
    int rv = doubt != DUST_OK && s->options->restores ? doubt : target_create(s->archive.target, e);

    if (rv == DUST_OK && doubt != DUST_OK) {
        destination_log(s->d, "warning: created the directory where there was nothing. If a file system should be "
                              "mounted there, mount it");
    }
    return rv;
}

/* Forgets a tail that comes from a `latest` which has outlived the deletion of the log. */
static int forget_tail_without_log(struct shipper *s, struct err *e)
{
    struct numbers any = {.at = NULL};
    int rv = archive_list_log(&s->archive, 0, UINT64_MAX, 1, &any, e);

    if (rv == DUST_OK && any.n == 0) {
        s->tail = (struct log_tail){.exists = false};
    }
    s->was_deleted = rv != DUST_OK;
    numbers_free(&any);
    return rv;
}

/* Enters this cluster's generation, finds the end of its log, and chooses between uploading and being idle. It runs at
 * the start, and after every failure. */
static int attach(struct shipper *s, struct err *e)
{
    struct generation before = s->archive.generation;
    int rv = vid_none(&before.cluster) ? create_target(s, e) : DUST_OK;
    bool is_foreign = false;

    if (rv == DUST_OK) {
        rv = succession_attach(&s->archive, &s->now.head.cluster, s->now.head.member, &is_foreign, e);
    }
    destination_lock(s->d);
    s->d->is_foreign = is_foreign;
    destination_unlock(s->d);
    if (rv != DUST_OK) {
        s->archive.generation = before;
        return rv;
    }
    s->tail = (struct log_tail){.exists = false};
    s->confirmed_ms = s->tail_seen_ms = clock_ms();
    rv = log_tail_refresh(&s->archive, &s->tail, e);
    if (rv == DUST_OK && s->was_deleted) {
        rv = forget_tail_without_log(s, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    if (s->has_diverged && s->tail.exists && s->tail.header.to.at.index >= s->diverged.at.index) {
        return refuse_history(s, e); /* the proof may have been compacted since */
    }

    /* No tail was known at the failure. has_worked measures the progress from this one. */
    if (s->failed_at == UINT64_MAX && s->tail.exists) {
        s->failed_at = s->tail.header.to.at.index;
    }

    /* A request that failed may have been carried out all the same, so settle it before anything else is written. */
    appender_step_back(&s->appender);
    rv = appender_settle(&s->appender, e);
    if (rv != DUST_OK) {
        return rv;
    }
    s->is_attached = true;
    s->has_diverged = s->is_checked = false;
    drop_records(s);
    if (s->tail.exists && s->tail.header.member != s->now.head.member && vid_none(&before.cluster)) {
        s->is_uploader = true; /* so that the role is logged */
    }
    set_role(s, s->tail.exists && s->tail.header.member == s->now.head.member && !appender_must_bridge(&s->appender));
    destination_lock(s->d);
    s->d->progress.attachments++;
    s->d->progress.has_tail = s->tail.exists;
    s->d->progress.tail = s->tail.header;
    s->d->progress.generation = s->archive.generation;
    destination_unlock(s->d);
    return DUST_OK;
}

/* Limits a time to half the retention. A place in the log is of no use once the objects after it have expired, which
 * matters with a very short retention. */
static uint64_t within_retention(const struct shipper *s, uint64_t ms)
{
    return s->now.keep_ms != 0 && s->now.keep_ms / 2 < ms ? s->now.keep_ms / 2 : ms;
}

static bool tail_is_stale(const struct shipper *s)
{
    return clock_ms() - s->confirmed_ms > within_retention(s, TAIL_LASTS_MS);
}

/* Looks for objects after the tail. If others have added to the log, this archiver becomes idle. */
static int update_tail(struct shipper *s, struct err *e)
{
    uint64_t begun_ms = clock_ms(), index = s->tail.header.to.at.index;
    int rv = tail_is_stale(s) ? log_tail_refresh(&s->archive, &s->tail, e) : log_tail_follow(&s->archive, &s->tail, e);

    if (rv != DUST_OK) {
        return rv;
    }
    s->confirmed_ms = begun_ms;
    if (s->tail.header.to.at.index != index) {
        s->tail_seen_ms = clock_ms();
        s->entries_lost_ms = 0;
        drop_records(s);
        set_role(s, false);
        publish(s);
    }
    return DUST_OK;
}

/* Yields to another uploader, and doubles the wait before the next takeover. */
static int lose_race(struct shipper *s, struct err *e)
{
    s->takeover_delay_ms =
        2 * s->takeover_delay_ms < TAKEOVER_DELAY_MAX_MS ? 2 * s->takeover_delay_ms : TAKEOVER_DELAY_MAX_MS;
    s->race_lost_ms = clock_ms();
    drop_records(s);
    set_role(s, false);
    return update_tail(s, e);
}

/* ---- writing ---- */

/* Writes `latest`. If that shows another uploader, this one yields for long enough to let it write two objects. */
static int mark_tail(struct shipper *s, struct err *e)
{
    int rv = appender_mark(&s->appender, s->now.snapshot, e);

    s->marked_ms = clock_ms();
    if (rv == DUST_EXISTS) {
        s->yields_until_ms = clock_ms() + 2 * (s->options->interval_ms + s->takeover_delay_ms);
        return lose_race(s, e);
    }
    return rv;
}

static void note_upload(struct shipper *s, uint64_t begun_ms, bool is_uploader)
{
    s->confirmed_ms = s->uploaded_ms = begun_ms;
    s->entries_lost_ms = 0;
    s->is_checked = true;
    drop_records(s);
    set_role(s, is_uploader);
}

/* Uploads the records that have been read as one log object. Sets *has_more if only some of them were taken. */
static int upload_records(struct shipper *s, bool *has_more, struct err *e)
{
    struct header h = {.member = s->now.head.member, .snapshot = s->now.snapshot};
    uint64_t begun_ms = clock_ms();
    bool is_whole;
    int rv = appender_put_records(&s->appender, h, &s->records, &is_whole, e);

    if (rv != DUST_OK) {
        return rv == DUST_EXISTS ? lose_race(s, e) : rv;
    }
    note_upload(s, begun_ms, s->appender.leads);
    if (!s->is_uploader) { /* it was a bridge */
        return update_tail(s, e);
    }

    /* The rest is due at once, without another interval. */
    if (!is_whole) {
        s->uploaded_ms = 0;
        *has_more = true;
    }
    publish(s);

    /* To save requests, `latest` is written only after the first object and then now and then. */
    if (s->appender.has_marked && clock_ms() - s->marked_ms < within_retention(s, MARK_EVERY_MS)) {
        return DUST_OK;
    }
    return mark_tail(s, e);
}

/* Tells the member at once to keep its whole log while a new beginning is chosen, or that it need not any more. */
static void set_looking(struct shipper *s, bool is_looking)
{
    destination_lock(s->d);
    s->d->is_looking = is_looking;
    destination_unlock(s->d);
    destination_report(s->d, s->db, false, NULL);
}

/* Gives the snapshotter the read snapshot at which the log begins, in place of one that it has not taken yet. */
static void hand_over_snapshot(struct shipper *s, sqlite3 *db, const struct pinned *pinned)
{
    struct destination *d = s->d;
    sqlite3 *unused;

    destination_lock(d);
    unused = d->handed;
    d->handed = db;
    d->handed_snapshot = *pinned;
    d->progress.has_tail = true; /* together, so that the snapshotter does not take a snapshot of its own */
    d->progress.tail = s->tail.header;
    d->has_snapshot = d->has_snapshot && s->tail.header.kind == OBJECT_GAP;
    destination_unlock(d);
    sqlite3_close(unused);
}

/* Writes the start of the log, or a gap after its tail, so that the log goes on from the version `at`. */
static int record_new_beginning(struct shipper *s, const struct node_version *at, struct err *e)
{
    struct header h = {.kind = s->tail.exists ? OBJECT_GAP : OBJECT_START,
        .written_us = wall_clock_us(),
        .from = s->tail.header.to,
        .chain_start = at->index};
    uint64_t time_us = at->time_us > h.from.newest_time_us ? at->time_us : h.from.newest_time_us;
    uint64_t begun_ms = clock_ms();
    int rv;

    if (!vid_equal(&at->cluster, &s->archive.generation.cluster)) {
        return err_set(e, DUST_AGAIN, "the member belongs to another cluster now");
    }

    /* A gap has to lead forwards. A member that cannot continue the tail, and is not past it, has another history. */
    if (s->tail.exists && at->index <= h.from.at.index) {
        return refuse_history(s, e);
    }
    h.to =
        (struct point){{.index = at->index, .head = at->id, .is_shared = at->is_shared}, at->index, time_us, time_us};
    h.member = s->now.head.member;
    h.snapshot = s->tail.exists ? s->now.snapshot : 0;
    rv = appender_put(&s->appender, &h, e);
    if (rv == DUST_OK) {
        note_upload(s, begun_ms, true);
    }
    if (rv == DUST_OK && h.kind == OBJECT_GAP) {
        destination_log(s->d,
            "warning: the member's log no longer has the transactions after index %" PRIu64
            ", so the archive has a gap up to index %" PRIu64 ". It goes on from a new snapshot",
            h.from.head_index, at->index);
    }
    s->now.snapshot = h.snapshot;
    return rv == DUST_OK ? mark_tail(s, e) : rv;
}

/* Begins the log, or goes on after a gap, at the member's present version. */
static int begin_from_snapshot(struct shipper *s, struct err *e)
{
    struct pinned pinned;
    sqlite3 *db;
    int rv;

    set_looking(s, true);
    rv = source_open_pinned(s->options, &db, &pinned, e);
    if (rv == DUST_AGAIN) {
        rv = DUST_BUSY;
    }
    if (rv == DUST_OK) {
        rv = record_new_beginning(s, &pinned.version, e);
    }
    if (rv == DUST_OK) {
        hand_over_snapshot(s, db, &pinned);
    } else {
        sqlite3_close(db);
    }
    set_looking(s, false);

    /* Another archiver was faster. Attach again, to find what it has written. */
    if (rv == DUST_EXISTS) {
        s->is_attached = false;
        return DUST_OK;
    }
    return rv;
}

/* Handles a member that has compacted the entries after the tail. It records a gap, unless another archiver goes on
 * with the log. */
static int go_on_after_gap(struct shipper *s, struct err *e)
{
    bool has_moved;
    int rv;

    if (s->entries_lost_ms == 0) {
        s->entries_lost_ms = clock_ms();
    }

    /* The last uploader may still have the entries, so give it time. */
    if (s->tail.header.member != s->now.head.member && clock_ms() - s->entries_lost_ms < GAP_WAIT_MS) {
        return DUST_OK;
    }

    /* A listing also finds objects that lie beyond a missing one. */
    rv = log_tail_search(&s->archive, &s->tail, &has_moved, e);
    if (rv == DUST_OK && has_moved) {
        s->entries_lost_ms = 0;
        drop_records(s);
        return DUST_OK;
    }
    return rv == DUST_OK ? begin_from_snapshot(s, e) : rv;
}

/* ---- reading the member's log ---- */

/* Moves the cursor past the records that the member has just returned. */
static void advance_cursor(struct log_cursor *cursor, const uint8_t *records, size_t len)
{
    struct log_record r;
    struct shared_record shared;
    struct entry chunk;

    for (size_t offset = 0; log_record_get(records, len, &offset, &r);) {
        if (log_record_is_shared(&r) && shared_record_get(&r, &shared)) {
            shared_record_pass(cursor, r.index, &shared);
        } else if (entry_peek(r.entry, r.len, &chunk)) {
            *cursor = chunk.last
                          ? (struct log_cursor){.index = r.index, .head = chunk.id}
                          : (struct log_cursor){r.index, chunk.parent, chunk.part + 1, r.transaction_index, false};
        }
    }
}

/* Reads the member's log into `records`, until there is enough for an object or no more. DUST_NOTFOUND: the entries are
 * gone. */
static int read_records(struct shipper *s, struct err *e)
{
    size_t len = LOG_RECORDS_MAX;

    /* A shorter answer had room for any further entry, so there was none. */
    while (s->records.len < LOG_OBJECT_BYTES &&
           len + ENTRY_PART_MAX + LOG_RECORD_HEADER + SHARED_RECORD_OVERHEAD > LOG_RECORDS_MAX) {
        int rv = buffer_reserve(&s->records, LOG_RECORDS_MAX)
                     ? s->options->api->read_log(s->db, &s->read, s->records.data + s->records.len, &len, e)
                     : out_of_memory(e);

        if (rv != DUST_OK) {
            return rv == DUST_STALE ? refuse_history(s, e) : rv;
        }
        advance_cursor(&s->read, s->records.data + s->records.len, len);
        s->records.len += len;
    }
    return DUST_OK;
}

/* Compares the tail with the member's log, by reading from there. So an idle archiver notices another history at once,
 * and not only when it takes over. */
static int check_history(struct shipper *s, struct err *e)
{
    int rv = read_records(s, e);

    s->is_checked = rv == DUST_NOTFOUND || s->records.len != 0 ||
                    (rv == DUST_OK && s->read.is_shared && s->now.head.index >= s->read.index);
    drop_records(s);
    return rv == DUST_NOTFOUND ? DUST_OK : rv;
}

/* ---- one step ---- */

static bool is_overdue(const struct shipper *s)
{
    return s->now.is_finishing ? !s->now.has_finished
                               : clock_ms() - s->now.shipped_ms >= s->options->interval_ms + s->takeover_delay_ms;
}

/* Sets *takes_over if the archive is behind, and nobody else adds to it. */
static int check_takeover(struct shipper *s, bool *takes_over, struct err *e)
{
    int rv = is_overdue(s) ? update_tail(s, e) : DUST_OK;

    if (clock_ms() - s->race_lost_ms > TAKEOVER_DELAY_LASTS_MS || s->race_lost_ms == 0) {
        s->takeover_delay_ms = TAKEOVER_DELAY_MS + s->now.head.member % STAGGER_STEPS *
                                                       STAGGER_MS; /* so that idle archivers do not all race */
    }
    /* An uploader that works off a backlog is late too, but its tail moves. */
    *takes_over = rv == DUST_OK && is_overdue(s) &&
                  (s->now.is_finishing ||
                      (clock_ms() - s->tail_seen_ms >= s->takeover_delay_ms / 2 && clock_ms() >= s->yields_until_ms));
    return rv;
}

/* The clock counts from the machine's start, which may be less than an interval ago. */
static bool interval_has_passed(const struct shipper *s)
{
    return s->uploaded_ms == 0 || clock_ms() - s->uploaded_ms >= s->options->interval_ms;
}

static bool upload_is_due(const struct shipper *s)
{
    if (s->now.is_finishing) {
        return !s->now.has_finished;
    }
    return interval_has_passed(s) || s->tail.header.to.head_index < s->now.urgent_index;
}

/* Reads the member's log, and uploads it if an object is due. */
static int ship(struct shipper *s, bool *has_more, struct err *e)
{
    int rv = read_records(s, e);
    bool is_full = s->records.len >= LOG_OBJECT_BYTES;
    bool is_due = upload_is_due(s);

    if (rv == DUST_NOTFOUND && s->records.len == 0) {
        return go_on_after_gap(s, e);
    }
    if (rv != DUST_OK && rv != DUST_NOTFOUND) {
        return rv;
    }

    /* Wait for the interval, unless the object is full, the log breaks off after it, or this is a takeover. */
    if (s->records.len == 0 || !(is_full || is_due || rv == DUST_NOTFOUND || !s->is_uploader)) {
        return DUST_OK;
    }
    *has_more = is_full || s->now.is_finishing;
    return upload_records(s, has_more, e);
}

/* Brings `latest` up to date once the writes pause. */
static int mark_when_paused(struct shipper *s, struct err *e)
{
    bool is_current = s->tail.is_marked && s->tail.header.snapshot >= s->now.snapshot;
    bool has_paused = s->now.is_finishing || interval_has_passed(s);
    int rv;

    if (!s->is_uploader || is_current || !has_paused) {
        return DUST_OK;
    }
    rv = tail_is_stale(s) ? update_tail(s, e) : DUST_OK;
    return rv == DUST_OK && s->is_uploader ? mark_tail(s, e) : rv;
}

/* Decides whether the archive has all that the member has. A shared log has no version to compare, so its history has
 * to be checked first. */
static bool is_at_head(const struct shipper *s)
{
    const struct log_cursor *end = &s->tail.header.to.at;

    return end->is_shared ? s->is_checked && end->index >= s->now.head.index
                          : end->chunk == 0 && vid_equal(&end->head, &s->now.head.id);
}

/* Opens the member and attaches to the archive, where that is still to be done. */
static int prepare_step(struct shipper *s, struct err *e)
{
    int rv;

    if (s->db == NULL) {
        rv = source_open(s->options, &s->db, e);
        if (rv != DUST_OK) {
            return rv;
        }
    }
    if (!s->is_attached) {
        rv = attach(s, e);
        if (rv != DUST_OK) {
            return rv;
        }
    }

    /* Another member's start may have replaced this one's. It is read back once there is a snapshot. */
    if (s->now.snapshot != 0) {
        return appender_confirm_start(&s->appender, e);
    }
    return DUST_OK;
}

/* Uploads if this archiver is the uploader, has a bridge to write, or takes over. Otherwise it stays idle. */
static int ship_unless_idle(struct shipper *s, bool *has_more, struct err *e)
{
    bool takes_over;
    int rv;

    if (s->is_uploader && tail_is_stale(s)) {
        rv = update_tail(s, e); /* this may make this archiver idle */
        if (rv != DUST_OK) {
            return rv;
        }
    }
    takes_over = appender_must_bridge(&s->appender);
    if (!s->is_uploader && !takes_over) {
        rv = check_takeover(s, &takes_over, e);
        if (rv != DUST_OK) {
            return rv;
        }
    }
    if (s->is_uploader || takes_over) {
        return ship(s, has_more, e);
    }
    return DUST_OK;
}

/* Does the shipper's work for one tick. Sets *has_more if the next step is not to wait for a tick. */
static int step(struct shipper *s, bool *has_more, struct err *e)
{
    int rv = prepare_step(s, e);

    if (rv != DUST_OK) {
        return rv;
    }
    if (!s->tail.exists) {
        return begin_from_snapshot(s, e);
    }
    if (is_at_head(s)) {
        s->is_checked = true;
        return mark_when_paused(s, e);
    }
    if (!s->is_checked) {
        rv = check_history(s, e);
        if (rv != DUST_OK) {
            return rv;
        }
    }

    /* The goal has been reached, so later commits are not uploaded. */
    if (s->is_checked && s->now.has_finished) {
        return mark_when_paused(s, e);
    }
    return ship_unless_idle(s, has_more, e);
}

/* Decides whether a step without an error counts as a success. A step that has only attached, or only read, does not
 * show that the target accepts objects again. */
static bool has_worked(const struct shipper *s)
{
    return s->is_attached && s->tail.exists &&
           (!s->is_failing || s->tail.header.to.at.index > s->failed_at ||
               ((is_at_head(s) || s->now.has_finished) && (!s->is_uploader || s->tail.is_marked)));
}

/* Reports the result of a step, and remembers where the log ended at a failure. Returns the time of the next
 * attempt. */
static uint64_t note_step(struct shipper *s, int rv, const struct err *e)
{
    if (rv == DUST_OK && !has_worked(s)) {
        return 0;
    }
    if (rv != DUST_OK && (!s->is_failing || s->tail.exists)) {
        s->failed_at = s->tail.exists ? s->tail.header.to.at.index : UINT64_MAX;
    }
    if (rv == DUST_MOVED) { /* another directory may be in its place, with other snapshots */
        destination_lock(s->d);
        s->d->has_snapshot = false;
        destination_unlock(s->d);
    }
    s->is_failing = rv != DUST_OK;
    return destination_note_result(s->d, JOB_LOG, rv, e);
}

/* Records in the archive that this archiver is being stopped. The archive is complete without it, so a failure is not
 * reported. */
static void sign_off(struct shipper *s)
{
    struct err ignored;

    succession_sign_off(&s->archive, s->now.head.member, &ignored);
    destination_lock(s->d);
    s->d->has_signed_off = true;
    destination_unlock(s->d);
}

/* The shipper's thread: at each tick it takes a step to keep one target's log up to date, until the archiver stops. */
void *shipper_run(void *destination)
{
    struct destination *d = destination;
    struct shipper s = {.d = d, .options = d->archiver->options, .takeover_delay_ms = TAKEOVER_DELAY_MS};
    uint64_t tick = 0, retry_ms = 0;
    bool has_more = false;
    struct err e;
    int rv =
        archive_open(&s.archive, d->url, &s.options->keys, &d->archiver->stopping, (struct retries){.for_ms = 0}, &e);

    s.appender = (struct appender){.archive = &s.archive, .tail = &s.tail};
    if (rv != DUST_OK) {
        destination_note_result(d, JOB_LOG, DUST_REFUSED, &e);
        return NULL;
    }

    /* With a backlog, go on without waiting for a tick. */
    while (has_more ? !atomic_load(&d->archiver->stopping) : destination_await_tick(d, &tick)) {
        has_more = false;
        if (!destination_may_retry(d, JOB_LOG, retry_ms)) {
            continue;
        }
        copy_shared_state(&s);
        rv = step(&s, &has_more, &e);

        /* After any failure the tail is in doubt, so the next step attaches again, and then uploads at once. */
        if (rv != DUST_OK) {
            s.is_attached = has_more = false;
            s.uploaded_ms = 0;
        }
        retry_ms = note_step(&s, rv, &e);
        if (rv == DUST_OK || s.has_diverged) {
            publish(&s);
        }
        if (rv == DUST_OK && s.now.must_sign_off) {
            sign_off(&s);
        }
    }
    buffer_free(&s.records);
    appender_free(&s.appender);
    sqlite3_close(s.db);
    archive_close(&s.archive);
    return NULL;
}
