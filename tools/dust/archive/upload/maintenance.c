/* The retention is what the generation has on record. An archiver with --keep records its value once, when it starts,
 * and afterwards only if the record is shorter. So members with different values keep the longest.
 *
 * Invariant: an archiver without --keep never shortens the retention.
 *
 * Failure cases
 *   - There is no record: it is taken from the generation before, or inferred from the snapshots.
 *   - The record cannot be written: that is reported like a deletion that fails, and the value applies all the same. */
#include "tools/dust/archive/upload/maintenance.h"

#include <inttypes.h>

#include "tools/dust/archive/core/retention.h"
#include "tools/dust/archive/upload/source.h"
#include "vfs/util/clock.h"
#include "vfs/util/numbers.h"
#include "vfs/util/quantity.h"

#define SNAPSHOT_EVERY_MS ((uint64_t)24 * 3600 * 1000)
#define BUSY_PAUSE_MS 60000u
#define IDLE_PAUSE_MS 3600000u

uint64_t maintenance_snapshot_every_ms(const struct maintenance *u)
{
    uint64_t given = u->d->archiver->options->snapshot_every_ms;

    return given != 0 ? given : least(u->keep_ms / 2, SNAPSHOT_EVERY_MS);
}

uint64_t maintenance_pause_ms(const struct maintenance *u, bool is_busy)
{
    return least(least(maintenance_snapshot_every_ms(u), u->keep_ms) / 4,
        is_busy || u->owes_sign_of_life ? BUSY_PAUSE_MS : IDLE_PAUSE_MS);
}

/* ---- the retention ---- */

/* Chooses the retention: from --keep or the record, or else from the generation before, or else from the snapshots. */
static int choose_keep(struct maintenance *u, const struct snapshot_list *snapshots, uint64_t recorded_ms,
    uint64_t *keep_ms, struct err *e)
{
    uint64_t given_ms = u->d->archiver->options->keep_ms;
    unsigned earlier = u->archive->generation.earlier;
    struct retention inherited = {.keep_ms = 0};
    int rv = DUST_OK;

    if (given_ms != 0 || recorded_ms != 0) {
        /* --keep may shorten the record only once, so that members with different values do not undo each other's. */
        *keep_ms = given_ms > recorded_ms || (given_ms != 0 && !u->has_applied_flag) ? given_ms : recorded_ms;
        return DUST_OK;
    }
    rv = earlier != 0 ? retention_get(u->archive, earlier, &inherited, e) : DUST_OK;
    *keep_ms = inherited.keep_ms != 0 ? inherited.keep_ms : retention_infer(snapshots);
    return rv;
}

static bool is_stopping(struct destination *d)
{
    bool yes;

    destination_lock(d);
    yes = d->archiver->wants_goal && !d->archiver->is_thorough;
    destination_unlock(d);
    return yes;
}

/* Writes the retention if it has changed. While a later generation exists, it is written each time, as a sign that this
 * cluster is alive. */
static int record_keep(struct maintenance *u, uint64_t recorded_ms, bool has_successor, struct err *e)
{
    char now[DURATION_TEXT_SIZE], before[DURATION_TEXT_SIZE];
    int rv;

    u->owes_sign_of_life = has_successor;

    /* An archiver that is being stopped gives no sign of life. Nor does a survivor of a cluster that has lost its
     * majority. */
    if (has_successor ? is_stopping(u->d) || !source_has_leader(u->d->archiver->options) : u->keep_ms == recorded_ms) {
        u->has_applied_flag = u->has_applied_flag || u->keep_ms == recorded_ms;
        return DUST_OK;
    }
    rv = retention_put(u->archive, u->member, u->keep_ms, false, e);
    if (rv != DUST_OK) {
        return rv;
    }
    u->has_applied_flag = true;
    u->owes_sign_of_life = false;
    if (recorded_ms == 0) {
        destination_log(u->d, "the retention is %s. --keep changes it", duration_text(u->keep_ms, now));
    } else if (recorded_ms != u->keep_ms) {
        destination_log(u->d, "%s--keep changes the retention from %s to %s",
            u->keep_ms < recorded_ms ? "warning: " : "", duration_text(recorded_ms, before),
            duration_text(u->keep_ms, now));
    }
    return DUST_OK;
}

/* Works out the retention, gives it to the other threads, and keeps it on record. */
static int review_retention(
    struct maintenance *u, const struct snapshot_list *snapshots, bool has_successor, struct err *e)
{
    struct retention recorded;
    struct err why;
    int rv = retention_get(u->archive, u->archive->generation.number, &recorded, e);

    if (rv == DUST_OK) {
        rv = choose_keep(u, snapshots, recorded.keep_ms, &u->keep_ms, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    destination_lock(u->d);
    u->d->keep_ms = u->keep_ms;
    destination_unlock(u->d);

    /* A record that cannot be written is reported by itself, and does not fail the review. */
    destination_note_result(u->d, JOB_RETENTION, record_keep(u, recorded.keep_ms, has_successor, &why), &why);
    return DUST_OK;
}

/* ---- the other generations ---- */

/* Reports if another cluster uses this archive too. That is a failure if a restore would not simply choose this
 * cluster's generation, and otherwise a warning, given once. */
static void report_succession(struct maintenance *u)
{
    const struct succession *s = &u->succession;
    unsigned own = u->archive->generation.number;
    struct err why = {.code = DUST_OK};

    if (s->is_disputed && (own == s->current || own == s->rival)) {
        err_set(&why, DUST_EXISTS,
            "another cluster was restored from this archive while the first was running, so a restore has to choose "
            "between generations %u and %u. This one is generation %u. Give one of the clusters another URL",
            s->rival, s->current, own);
    } else if (own < s->current || own == s->rival) {
        err_set(&why, DUST_EXISTS,
            "another cluster writes to this archive, and a restore uses its generation %u. This one is archived as "
            "generation %u. Give it a URL of its own",
            s->current, own);
    } else if (own == s->current && s->rival != 0 && s->rival != u->told_rival) {
        u->told_rival = s->rival;
        destination_log(u->d,
            "warning: another cluster was restored from this archive, and is archived as generation %u. A restore "
            "still uses this cluster's generation %u. Give the other one a URL of its own",
            s->rival, own);
    }
    destination_note_result(u->d, JOB_GENERATION, why.code, &why);
}

/* Checks that this generation still exists, and rereads its retention and which generation is the current one. */
int maintenance_review(struct maintenance *u, const struct snapshot_list *snapshots, struct err *e)
{
    unsigned own = u->archive->generation.number;
    struct numbers all = {.at = NULL};
    int rv = generations_list(u->archive, &all, e);

    if (rv == DUST_OK && !numbers_contain(&all, own)) {
        rv = err_set(e, DUST_NOTFOUND, "%s is missing", name_of_cluster(own).text);
    }
    if (rv == DUST_OK) {
        rv = review_retention(u, snapshots, all.at[all.n - 1] > own, e);
    }
    if (rv == DUST_OK) {
        rv = succession_resolve(u->archive, &all, &u->succession, e);
    }
    if (rv == DUST_OK) {
        report_succession(u);
    }
    numbers_free(&all);
    return rv;
}

/* ---- deleting ---- */

static bool must_pause(void *ctx)
{
    struct destination *d = ctx;
    bool yes;

    destination_lock(d);
    yes = d->handed != NULL || atomic_load(&d->archiver->stopping);
    destination_unlock(d);
    return yes;
}

static void log_deletion(void *ctx, const char *text)
{
    destination_log(ctx, "%s", text);
}

/* Logs once that more time than the retention has not been counted. An idle database and a jump of the clock look the
 * same. */
static void tell_doubt(struct maintenance *u, const struct base *base)
{
    bool is_large = base->doubted_us / 1000 > u->keep_ms;

    if (is_large && !u->has_told_doubt) {
        destination_log(u->d,
            "by the clocks, %" PRIu64 " hours have passed without a snapshot. A clock may have jumped, so that time "
            "does not count towards the retention",
            base->doubted_us / 3600000000);
    }
    u->has_told_doubt = is_large;
}

/* Works out from the retention what may be deleted, and has expiry.c delete it. */
int maintenance_expire(struct maintenance *u, const struct snapshot_list *snapshots, bool is_urgent, struct err *e)
{
    const struct succession *s = &u->succession;
    unsigned own = u->archive->generation.number;
    /* Only the current generation deletes earlier ones, and in a dispute none that comes after its rival. */
    struct expiry_limits limits = {.ages = &u->ages,
        .snapshots = snapshots,
        .pause_ms = is_urgent ? 0 : maintenance_pause_ms(u, false),
        .keep_ms = u->keep_ms,
        .is_keep_given = u->d->archiver->options->keep_ms != 0,
        .rival = s->rival,
        .last_generation = own != s->current ? 0
                           : s->is_disputed  ? s->rival
                                             : own - 1};
    int rv;

    if (!is_urgent && clock_ms() < u->expire_after_ms) {
        return DUST_OK;
    }
    rv = ages_find_base(&u->ages, snapshots, u->keep_ms, &limits.base, e);
    if (rv != DUST_OK) {
        return rv;
    }
    tell_doubt(u, &limits.base);
    u->expiry.must_pause = must_pause;
    u->expiry.log = log_deletion;
    u->expiry.ctx = u->d;
    rv = expiry_run(&u->expiry, u->archive, &limits, e);
    if (rv == DUST_CORRUPT) {
        return rv;
    }

    /* A target that refuses to delete is asked again only after a pause, and the caller goes on with its snapshots. */
    if (rv != DUST_OK) {
        err_add(e, ". What has expired stays in the archive, and backups go on");
        u->expire_after_ms = clock_ms() + maintenance_pause_ms(u, rv == DUST_AGAIN);
    }
    destination_note_result(u->d, JOB_EXPIRY, rv, e);
    return DUST_OK;
}
