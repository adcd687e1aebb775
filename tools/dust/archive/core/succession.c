/* The first cluster to create clusters/0001 owns the archive. Another cluster gets the next generation only if its id
 * shows that its data comes from one of the generations (vfs/format/lineage.h), or if no generation has ever had a snapshot.
 *
 * A cluster that was restored after a loss needs its generation at once, and it cannot be told from a test copy of a
 * cluster that is alive. So both get one, and it is decided later which is the current one. A new generation records
 * where the current one stood. That one's cluster is alive if it then commits a transaction, or writes its retention
 * again, which it does when it sees a later generation.
 *
 *   the earlier cluster has since      the later cluster has          the current generation is
 *   done nothing, or only stopped      -                              the later one
 *   only uploaded old transactions     -                              the later one, with a warning
 *   shown life in either way           no transactions                the earlier one
 *   committed transactions             transactions                   the earlier one if it outlasts; or disputed
 *   shown life without a transaction   transactions                   disputed
 *
 * The earlier cluster does not outlast the later one if that has committed much later, or after the earlier one was
 * stopped, as in a deployment with an overlap. Nor does it if it came back long after the later one had begun.
 *
 * Invariant: no generation becomes the current one, undisputed, while the cluster of an earlier current one is known to
 * be alive.
 *
 * Failure cases
 *   - The clusters' clocks differ: the result may be a dispute.
 *   - Two members create the next generation at once: one finds the name taken, and looks again.
 *   - A generation has lost its object in clusters/: what that said is inferred from the times of the other objects, and
 *     any life of the earlier cluster since then is a dispute. The generation's own archiver writes the object again.
 *   - Another object is damaged: its generation counts as it stands, and a restore reports the damage. */
#include "tools/dust/archive/core/succession.h"

#include <poll.h>

#include "tools/dust/archive/core/retention.h"
#include "vfs/format/lineage.h"
#include "vfs/util/wall_clock.h"

#define ATTACH_ATTEMPTS 3
#define ANCESTORS_MAX 4 /* that are looked at: a machine without a lasting disk begins a generation at each start */
#define UPLOAD_SILENCE_MS 5000
#define MINUTE_US ((uint64_t)60 * 1000000)
#define MUCH_LATER_US (3 * MINUTE_US)
#define LONG_AFTER_US (15 * MINUTE_US)
#define ABANDONED_US (1440 * MINUTE_US) /* without a transaction, while the other cluster has some */

/* What a generation shows of its cluster. */
struct life {
    struct generation generation;
    bool lacks_record; /* its object in clusters/ is missing or damaged */
    struct log_tail tail;
    uint64_t recorded_us; /* when its retention was last written */
    bool has_stopped;     /* … by an archiver that was being stopped, after the last transaction */
    uint64_t resumed_us;  /* when it wrote its first object after its successor had begun, or 0 */
};

/* Reads what a generation shows of its cluster. A damaged object leaves its fields at zero, and is no failure. */
static int read_life(struct archive *a, unsigned number, struct life *out, struct err *e)
{
    struct generation current = a->generation;
    struct retention retention = {.written_us = 0};
    int rv = generation_enter(a, number, e);

    *out = (struct life){.generation = a->generation, .lacks_record = rv == DUST_NOTFOUND || rv == DUST_CORRUPT};
    a->generation = current;
    if (rv == DUST_OK || is_damage(rv)) {
        rv = generation_tail(a, number, &out->tail, e);
    }
    if (rv == DUST_OK) {
        rv = retention_get(a, number, &retention, e);
    }
    out->recorded_us = retention.written_us;

    /* A recorded stop no longer counts if a transaction has followed it. */
    out->has_stopped = retention.is_stopping && retention.written_us >= out->tail.header.to.head_time_us;
    return is_damage(rv) ? DUST_OK : rv;
}

/* ---- the current generation ---- */

/* Did its cluster archive a snapshot or a transaction? */
static int check_is_used(struct archive *a, unsigned number, bool *is_used, struct err *e)
{
    struct generation current = a->generation;
    struct snapshot_list snapshots = {.at = NULL};
    struct header latest = {.snapshot = 0};
    struct numbers log = {.at = NULL};
    int rv;

    a->generation = (struct generation){.number = number};
    rv = archive_list_snapshots(a, &snapshots, e);
    if (rv == DUST_OK && snapshots.n == 0) {
        rv = archive_list_log(a, 1, UINT64_MAX, 1, &log, e);
    }

    /* Its only snapshot may have been lost. */
    if (rv == DUST_OK && snapshots.n == 0 && log.n == 0) {
        rv = archive_get(a, name_in_generation(number, "latest"), &latest, NULL, e);
        if (is_damage(rv)) {
            latest.snapshot = 0;
            rv = DUST_OK;
        }
    }
    a->generation = current;
    *is_used = log.n != 0 || snapshots.n != 0 || latest.snapshot != 0;
    numbers_free(&log);
    snapshot_list_free(&snapshots);
    return rv;
}

static uint64_t last_commit_us(const struct life *l)
{
    return l->tail.exists ? l->tail.header.to.head_time_us : 0;
}

/* Did `old` commit its last transaction after `next` was begun? If a clock was plainly wrong, more than one object has
 * to show that, because a dead cluster's last request can arrive late. */
static bool has_committed_since(const struct life *old, const struct generation *next)
{
    uint64_t time_us = last_commit_us(old);

    if (next->earlier_end_us > next->created_us + CLOCK_TOLERANCE_US ||
        time_us > wall_clock_us() + CLOCK_TOLERANCE_US) {
        return old->tail.header.from.at.index > next->earlier_end;
    }
    return time_us > next->created_us;
}

/* Notes when `old` wrote its first log object after `next` had begun, if it wrote any. */
static int find_resumption(struct archive *a, const struct generation *next, struct life *old, struct err *e)
{
    struct generation current = a->generation;
    struct header h;
    int rv;

    if (!old->tail.exists || old->tail.header.to.at.index <= next->earlier_end) {
        return DUST_OK;
    }
    a->generation = old->generation;
    rv = archive_get_header(a, name_of_log(next->earlier, next->earlier_end + 1), &h, e);
    a->generation = current;
    old->resumed_us = rv == DUST_OK ? h.written_us : 0;
    return is_damage(rv) ? DUST_OK : rv;
}

/* Decides whether the earlier cluster stays the current one when both have committed, by the rules at the top of this
 * file. */
static bool outlasts(const struct life *old, const struct generation *next, const struct life *current)
{
    uint64_t old_us = last_commit_us(old), current_us = last_commit_us(current);

    return old_us + MUCH_LATER_US >= current_us && !(old->has_stopped && old->recorded_us < current_us) &&
           (old->resumed_us <= next->created_us + LONG_AFTER_US || old_us >= current_us + ABANDONED_US);
}

/* Applies the table. `next` was begun when `old` was the current generation. Returns whether `old` still is. */
static bool prevails(
    const struct life *old, const struct generation *next, const struct life *current, struct succession *out)
{
    uint64_t begun_us = current->generation.created_us;
    bool is_direct = next->number == current->generation.number;
    bool has_grown = old->tail.exists && old->tail.header.to.at.index > next->earlier_end;

    /* The earlier cluster has written its retention again if its time differs from the one that `next` noted. If
     * `current` is later than `next`, only what happened after `current` began counts. */
    bool has_recorded = next->earlier_recorded != 0 && old->recorded_us != 0 &&
                        old->recorded_us + 1 != next->earlier_recorded && (is_direct || old->recorded_us > begun_us);
    bool has_committed =
        has_grown && (has_recorded || has_committed_since(old, next)) && (is_direct || last_commit_us(old) > begun_us);
    bool is_alive = has_committed || (has_recorded && !old->has_stopped);

    if (log_tail_has_transactions(&current->tail) ? has_committed && outlasts(old, next, current) : is_alive) {
        *out = (struct succession){.current = old->generation.number, .rival = current->generation.number};
        return true;
    }

    /* The later generation stays the current one, but a dispute or late transactions have to be reported. */
    if (is_alive) {
        out->rival = old->generation.number;
        out->is_disputed = true;
    } else if (is_direct && has_grown) {
        out->overrun = old->generation.number;
    }
    return false;
}

/* Infers what the lost object in clusters/ said about the generation that `g` followed. `g` has a time by which it had
 * begun, and whatever the earlier cluster has done after that time is made to count as a sign of life. */
static int infer_predecessor(struct archive *a, const struct numbers *all, struct generation *g, struct err *e)
{
    const struct numbers earlier = {.at = all->at, .n = numbers_up_to(all, g->number - 1)};
    struct succession s;
    struct life old;
    int rv;

    if (earlier.n == 0) {
        return DUST_OK;
    }
    rv = succession_resolve(a, &earlier, &s, e);
    if (rv == DUST_OK) {
        rv = read_life(a, s.current, &old, e);
    }
    if (rv != DUST_OK || !old.tail.exists) {
        return rv;
    }
    g->earlier = s.current;
    g->earlier_recorded = old.recorded_us <= g->created_us ? old.recorded_us + 1 : 1;
    if (last_commit_us(&old) <= g->created_us) {
        g->earlier_end = old.tail.header.to.at.index;
        g->earlier_end_us = last_commit_us(&old);
    }
    return DUST_OK;
}

/* Fills in a generation that has lost its object in clusters/, as far as its other objects allow. */
static int infer_record(struct archive *a, const struct numbers *all, struct generation *g, struct err *e)
{
    struct generation current = a->generation;
    int rv = generation_identify(a, g->number, e);

    *g = a->generation;
    a->generation = current;
    return rv == DUST_OK || is_damage(rv) ? infer_predecessor(a, all, g, e) : rv;
}

/* Decides which generation is the current one, by the table at the top of this file. */
int succession_resolve(struct archive *a, const struct numbers *all, struct succession *out, struct err *e)
{
    struct life current, old;
    struct generation next;
    size_t place = all->n - 1;
    bool is_used = false, is_inferred;
    int rv = DUST_OK;

    /* The candidate is the last generation that has archived anything. */
    while (place != 0 && (rv = check_is_used(a, (unsigned)all->at[place], &is_used, e)) == DUST_OK && !is_used) {
        place--;
    }
    *out = (struct succession){.current = (unsigned)all->at[place]};
    if (rv != DUST_OK || place == 0) {
        return rv;
    }

    /* Follow the chain of its predecessors. Each may displace the candidate if its cluster is still alive. */
    rv = read_life(a, out->current, &current, e);
    is_inferred = rv == DUST_OK && current.lacks_record;
    if (is_inferred) {
        rv = infer_record(a, all, &current.generation, e);
    }
    next = current.generation;
    for (unsigned i = 0; rv == DUST_OK && i < ANCESTORS_MAX && numbers_contain(all, next.earlier); i++) {
        rv = read_life(a, next.earlier, &old, e);
        if (rv == DUST_OK) {
            rv = find_resumption(a, &next, &old, e);
        }
        if (rv == DUST_OK && prevails(&old, &next, &current, out)) {
            current = old;
        }
        next = old.generation;
    }

    /* An inference is too weak a reason to pass over the later generation. */
    if (is_inferred && out->current != all->at[place]) {
        *out = (struct succession){.current = (unsigned)all->at[place], .rival = out->current, .is_disputed = true};
    }
    return rv;
}

/* ---- an archive that was never usable ---- */

/* Is it certain that the generation has never had a snapshot? It adds the pieces of unfinished ones to *n_pieces. */
static bool lacks_snapshots(struct archive *a, unsigned number, uint64_t *n_pieces)
{
    struct err why, *e = &why;
    struct generation current = a->generation;
    struct snapshot_list whole = {.at = NULL}, begun = {.at = NULL};
    struct header latest = {.snapshot = 0};
    struct log_tail tail = {.exists = false};
    struct numbers log = {.at = NULL};
    int rv = generation_enter(a, number, e);
    bool lacks;

    if (rv == DUST_OK) {
        rv = archive_list_snapshots(a, &whole, e);
    }
    if (rv == DUST_OK && whole.n == 0) {
        rv = archive_get(a, name_in_generation(number, "latest"), &latest, NULL, e);
        rv = rv == DUST_OK || rv == DUST_NOTFOUND ? archive_list_pieces(a, 0, &begun, e) : rv;
    }

    /* `latest` may be older than the log objects that name a snapshot. */
    if (rv == DUST_OK && whole.n == 0) {
        rv = log_tail_refresh(a, &tail, e);
    }

    /* An archiver begins with the log, so pieces without one are of an archive that is being copied. */
    if (rv == DUST_OK && begun.n != 0) {
        rv = archive_list_log(a, 0, UINT64_MAX, 1, &log, e);
        rv = log.n != 0 ? rv : DUST_NOTFOUND;
    }
    for (size_t i = 0; i < begun.n; i++) {
        *n_pieces += begun.at[i].pieces;
    }
    lacks = rv == DUST_OK && whole.n == 0 && latest.snapshot == 0 && tail.header.snapshot == 0;
    a->generation = current;
    snapshot_list_free(&whole);
    snapshot_list_free(&begun);
    numbers_free(&log);
    return lacks;
}

bool succession_is_void(struct archive *a, const struct numbers *all)
{
    uint64_t n_pieces[2] = {0, 0};
    bool is_void = all->at[0] == 1; /* an earlier one has expired otherwise */

    /* The first snapshot may still be on its way, so look twice. */
    for (int look = 0; is_void && look < 2; look++) {
        poll(NULL, 0, look * UPLOAD_SILENCE_MS);
        for (size_t i = all->n; is_void && i-- > 0;) {
            is_void = lacks_snapshots(a, (unsigned)all->at[i], &n_pieces[look]);
        }
    }
    return is_void && n_pieces[0] == n_pieces[1];
}

/* ---- a cluster's own generation ---- */

/* Who attaches. */
struct claim {
    const struct vid *cluster;
    uint64_t member;
    struct generation known; /* the cluster's own, if this archiver has been attached; otherwise zeros */
};

/* Enters a generation whose object in clusters/ is missing, and writes that again if the generation is the cluster's. */
static int reclaim(struct archive *a, const struct numbers *all, const struct claim *c, struct err *e)
{
    int rv = generation_identify(a, a->generation.number, e);
    struct generation g = a->generation;
    struct header h;

    if (rv != DUST_OK || !vid_equal(&g.cluster, c->cluster)) {
        return rv;
    }
    if (g.number == c->known.number) {
        g = c->known;
    } else {
        rv = infer_predecessor(a, all, &g, e);
    }
    a->generation = g;
    h = generation_description(&g, c->member);
    return rv == DUST_OK ? archive_put(a, name_of_cluster(g.number), &h, NULL, PUT_NEW, e) : rv;
}

/* Ends in the cluster's own generation, or with DUST_VOID if it has none and may create the next. */
static int find_own(
    struct archive *a, const struct numbers *all, const struct claim *c, bool *is_foreign, struct err *e)
{
    const struct vid *cluster = c->cluster;
    bool may_create = all->n == 0;

    for (size_t i = all->n; i-- > 0;) {
        int rv = generation_enter(a, (unsigned)all->at[i], e);

        if (rv == DUST_NOTFOUND) {
            rv = reclaim(a, all, c, e);
        }
        if (rv != DUST_OK || vid_equal(&a->generation.cluster, cluster)) {
            return rv;
        }

        /* A cluster whose data comes from any of the generations may begin the next one. */
        may_create = may_create || lineage_continues(cluster, &a->generation.cluster);
    }
    may_create = may_create || succession_is_void(a, all);
    *is_foreign = !may_create;
    if (!may_create || (all->n != 0 && all->at[all->n - 1] >= GENERATION_MAX)) {
        return err_set(e, DUST_REFUSED,
            "the archive belongs to another cluster, and nothing is written to it. Give this cluster a URL of its own. "
            "If it should have the archive's data instead, stop all its members, and run `dust restore`");
    }
    return DUST_VOID;
}

/* Finds the generation that a new one follows: the current one or, in a dispute, the side from which the cluster was
 * restored. */
static int find_predecessor(
    struct archive *a, const struct numbers *all, const struct vid *cluster, struct life *out, struct err *e)
{
    struct succession s;
    int rv = succession_resolve(a, all, &s, e);

    if (rv == DUST_OK) {
        rv = read_life(a, s.current, out, e);
    }
    return rv == DUST_OK && s.is_disputed && !lineage_continues(cluster, &out->generation.cluster)
               ? read_life(a, s.rival, out, e)
               : rv;
}

/* Creates the next generation for this cluster, and enters it. DUST_EXISTS: another member was faster. */
static int create_next(struct archive *a, const struct numbers *all, const struct claim *c, struct err *e)
{
    unsigned next = all->n != 0 ? (unsigned)all->at[all->n - 1] + 1 : 1;
    struct header h = {.kind = OBJECT_CLUSTER, .member = c->member};
    struct life old = {.recorded_us = 0};
    int rv = all->n != 0 ? find_predecessor(a, all, c->cluster, &old, e) : DUST_OK;

    if (rv != DUST_OK) {
        return rv;
    }

    /* Record where the predecessor stands now, so that readers can tell whether its cluster goes on afterwards. */
    h.written_us = wall_clock_us();
    h.chain_start = old.tail.exists ? old.generation.number : 0;
    h.from = old.tail.header.to;
    h.earlier_recorded = old.recorded_us + 1;

    /* An archiver whose generation has vanished keeps its number, under which uploads may still be on their way. */
    a->generation.number = c->known.number > next ? c->known.number : next;
    a->generation.cluster = *c->cluster;
    rv = archive_put(a, name_of_cluster(a->generation.number), &h, NULL, PUT_NEW, e);
    h.key = a->generation.key;
    a->generation = generation_described_by(a->generation.number, &h);
    return rv;
}

static int try_to_attach(struct archive *a, const struct claim *c, bool *is_foreign, struct err *e)
{
    struct numbers all = {.at = NULL};
    int rv = generations_list(a, &all, e);

    if (rv == DUST_OK) {
        rv = find_own(a, &all, c, is_foreign, e);
    }
    if (rv == DUST_VOID) {
        rv = create_next(a, &all, c, e);
    }
    numbers_free(&all);
    return rv;
}

int succession_attach(struct archive *a, const struct vid *cluster, uint64_t member, bool *is_foreign, struct err *e)
{
    struct claim claim = {.cluster = cluster, .member = member};
    int rv = DUST_EXISTS;

    if (vid_equal(&a->generation.cluster, cluster)) {
        claim.known = a->generation;
    }
    *is_foreign = false;

    /* A member that loses the race for a new generation looks again. */
    for (unsigned i = 0; i < ATTACH_ATTEMPTS && rv == DUST_EXISTS; i++) {
        rv = try_to_attach(a, &claim, is_foreign, e);
    }
    if (rv == DUST_CORRUPT || rv == DUST_NOTFOUND) {
        err_add(e, ", so it is not known whose archive this is. Put that object back, or archive to another URL");
    }
    return is_damage(rv) ? DUST_REFUSED : rv;
}

int succession_sign_off(struct archive *a, uint64_t member, struct err *e)
{
    struct retention retention = {.keep_ms = 0};
    struct numbers all = {.at = NULL};
    int rv = generations_list(a, &all, e);

    if (rv == DUST_OK && all.n != 0 && all.at[all.n - 1] > a->generation.number) {
        rv = retention_get(a, a->generation.number, &retention, e);
    }
    numbers_free(&all);
    return rv == DUST_OK && retention.keep_ms != 0 ? retention_put(a, member, retention.keep_ms, true, e) : rv;
}
