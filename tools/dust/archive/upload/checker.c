/* A restore to the end needs the newest snapshot with all its pieces, the log from there on, `latest`, the key and the
 * credentials. Every archiver checks those at its start, after each snapshot, and regularly. It compares listings with
 * the tallies in a few headers, so its requests do not grow with each object. A listing may show an object that cannot
 * be read, as in cold storage, so each check also reads the next piece and the next log object in turn.
 *
 *   sound ──`latest` or the last log object is damaged: it is written again──▶ sound
 *     └──anything else is──▶ damaged: a snapshot is due ──a check finds nothing──▶ sound
 *
 * Invariants
 *   - While the archive is damaged it does not count as restorable, so its lag grows and a last upload is not complete.
 *   - Nothing is deleted, and an object is replaced only by what it should have held.
 *
 * Failure cases
 *   - The snapshot expires during its check, because another member has made a newer one: the result is discarded.
 *   - The member no longer has the records of the last log object: the damage lasts until the next commit.
 *   - A new snapshot is damaged too: the next one waits for the next regular check.
 *
 * Limits: it does not see bytes that have changed in place. `dust verify` does. Damage before the newest snapshot cannot be
 * mended, and is only reported. */
#include "tools/dust/archive/upload/checker.h"

#include <inttypes.h>
#include <sodium.h>

#include "tools/dust/archive/core/inventory.h"
#include "tools/dust/archive/core/log_check.h"
#include "tools/dust/archive/core/log_tail.h"
#include "tools/dust/archive/core/pieces.h"
#include "tools/dust/archive/upload/source.h"
#include "vfs/util/clock.h"
#include "vfs/util/numbers.h"
#include "vfs/util/wall_clock.h"

#define DIRECTORY_BUSY_MS 10000U /* a directory's requests cost no money */
#define DIRECTORY_IDLE_MS 60000U
#define CHECKS_PER_ROUND 720U   /* of reading every piece: 30 days if the database is idle */
#define PAUSE_PER_OBJECT_MS 30U /* so a large archive gets about one page of a listing in 30 s */

uint64_t checker_pause_ms(const struct checker *k, bool is_busy)
{
    bool is_soon = is_busy || k->damage != DAMAGE_NONE || k->lacks_credentials;
    uint64_t ms = maintenance_pause_ms(k->maintenance, is_soon);

    if (target_is_directory(k->archive->target)) {
        return least(ms, is_soon ? DIRECTORY_BUSY_MS : DIRECTORY_IDLE_MS);
    }
    return ms;
}

bool checker_wants_snapshot(const struct checker *k, const struct header *tail)
{
    bool has_gone_on = tail->to.head_index > k->checked.index; /* otherwise a new one would need the same log object */

    return clock_ms() >= k->next_snapshot_ms &&
           (k->damage == DAMAGE_SNAPSHOT || (k->damage == DAMAGE_LOG && has_gone_on));
}

/* ---- the end of the log, which no snapshot can replace ---- */

/* Reads the records of the log object with this header from the member. Returns false if it does not have them. */
static bool read_records(const struct archiver_options *o, sqlite3 *db, const struct header *h, struct buffer *body)
{
    struct point point = h->from;

    while (point.at.index < h->to.at.index) {
        size_t len = 0, end;
        struct step step;
        struct err e;

        if (body->len > OBJECT_BODY_MAX || !buffer_reserve(body, LOG_RECORDS_MAX) ||
            o->api->read_log(db, &point.at, body->data + body->len, &len, &e) != DUST_OK || len == 0) {
            return false;
        }
        for (end = body->len + len; body->len < end && point.at.index < h->to.at.index;) {
            if (step_read(body->data, end, &body->len, h->written_us, &step, &e) != DUST_OK ||
                !point_advance(&point, &step)) {
                return false;
            }
        }
    }
    return point.at.index == h->to.at.index && point_agrees(&point, &h->to);
}

/* Writes the last log object again if it is missing, damaged or too short, and can still be made. `last` is its header,
 * or the copy of that in `latest`. */
static int mend_last_object(struct checker *k, const struct header *last, struct err *e)
{
    const struct archiver_options *o = k->d->archiver->options;
    bool is_start = last->from.at.index == 0 && vid_none(&last->from.at.head) && last->to.at.index == last->chain_start;
    struct name name = name_of_log(k->archive->generation.number, is_start ? 0 : last->from.at.index + 1);
    struct buffer body = {.data = NULL};
    struct header h;
    sqlite3 *db = NULL;
    int found = archive_get(k->archive, name, &h, NULL, e), rv = DUST_OK;

    if (found == DUST_OK ? h.to.at.index >= last->to.at.index : !is_damage(found)) {
        return found;
    }

    /* The copy in `latest` has lost the object's kind, so work it out from the points. */
    h = *last;
    h.kind = is_start ? OBJECT_START : h.to.at.index == h.chain_start ? OBJECT_GAP : OBJECT_LOG;

    /* A start or a gap has no body. Any other object needs its records from the member. */
    if (h.kind != OBJECT_LOG || (source_open(o, &db, e) == DUST_OK && read_records(o, db, &h, &body))) {
        rv = archive_put(k->archive, name, &h, &body, found == DUST_NOTFOUND ? PUT_NEW : PUT_REPLACE, e);
        if (rv == DUST_OK) {
            destination_log(k->d, "warning: uploaded %s again, which was missing or damaged", name.text);
        }
    }
    sqlite3_close(db);
    buffer_free(&body);
    return rv == DUST_EXISTS ? DUST_OK : rv;
}

/* Moves *last on to `latest`, if that is further. A damaged `latest` is written again. */
static int check_latest(struct checker *k, struct header *last, struct err *e)
{
    struct name name = name_in_generation(k->archive->generation.number, "latest");
    struct header latest;
    int rv = archive_get(k->archive, name, &latest, NULL, e);

    if (rv == DUST_OK && latest.to.at.index > last->to.at.index) {
        *last = latest;
    }
    if (!is_damage(rv)) {
        return rv;
    }
    rv = log_tail_mark(k->archive, &(struct log_tail){.exists = true, .header = *last}, k->checked.index + 1, e);
    if (rv == DUST_OK) {
        destination_log(k->d, "warning: uploaded %s again, which was missing or damaged", name.text);
    }
    return rv;
}

/* ---- one check ---- */

/* Checks that the newest snapshot has all its pieces, with the right sizes. Sets *first_point, which the log has to
 * reach. */
static int check_snapshot(struct checker *k, uint64_t *first_point, struct err *e)
{
    struct manifest m = {.copies = NULL};
    struct inventory pieces = {.at = NULL};
    int rv = snapshot_get(k->archive, &k->checked, &m, e);

    if (rv == DUST_OK) {
        *first_point = manifest_first_point(&m.header);

        /* An older version's snapshot has no tally. The one from the last check saves reading each piece's header. */
        if (m.header.tally == 0) {
            m.header.tally = k->tally;
        }
        rv = inventory_load(k->archive, &pieces, e);
    }
    if (rv == DUST_OK) {
        k->n_listed += pieces.n;
        rv = inventory_check(k->archive, &pieces, &m, e);
    }
    if (rv == DUST_OK) {
        k->tally = inventory_tally_all(&pieces, &m);
        inventory_claim_all(&pieces, &m);

        /* A random start lets archivers that run only briefly get round too. */
        if (k->piece_turn == 0) {
            k->piece_turn = 1 + randombytes_uniform(INT32_MAX);
        }
        rv = inventory_read_in_turn(k->archive, &pieces, 1 + pieces.n / CHECKS_PER_ROUND, &k->piece_turn, e);
    }
    inventory_free(&pieces);
    manifest_free(&m);
    return rv;
}

/* Confirms that the checked snapshot is still the newest, before damage is believed. DUST_STALE: it is not, so what is
 * missing may have expired. */
static int check_is_still_newest(struct checker *k, struct err *e)
{
    struct snapshot_list all = {.at = NULL};
    int rv = archive_list_snapshots(k->archive, &all, e);

    if (rv == DUST_OK && (all.n == 0 || !snapshot_id_equal(&all.at[all.n - 1].id, &k->checked))) {
        rv = DUST_STALE;
    }
    snapshot_list_free(&all);
    return rv;
}

/* Checks that the log leads from the snapshot to its known end, and mends the last object if that is damaged. */
static int check_log(struct checker *k, struct header last, uint64_t first_point, struct err *e)
{
    uint64_t end;
    int rv = check_latest(k, &last, e);

    if (rv != DUST_OK) {
        return rv;
    }
    end = last.to.at.index > first_point ? last.to.at.index : first_point;
    rv = log_check(k->archive, k->checked.index, end, &k->log_turn, &k->n_listed, e);
    if (!is_damage(rv)) {
        return rv;
    }
    rv = check_is_still_newest(k, e);
    if (rv != DUST_OK) {
        return rv;
    }

    /* Only the last object can be written again. The second check shows whether that was the fault. */
    rv = mend_last_object(k, &last, e);
    if (rv != DUST_OK) {
        return rv;
    }
    return log_check(k->archive, k->checked.index, end, &k->log_turn, &k->n_listed, e);
}

/* Checks the newest snapshot, and then the log after it. If the result is one for which is_damage holds, *where says
 * what is damaged. */
static int check_objects(
    struct checker *k, const struct header *tail, bool has_snapshot, enum damage *where, struct err *e)
{
    uint64_t first_point = 0;
    int rv, newest;

    *where = DAMAGE_SNAPSHOT;

    /* The log's header names the newest snapshot that its writer knew, which shows if that one has vanished. */
    if (!has_snapshot || k->checked.index + 1 < tail->snapshot) {
        return err_set(e, DUST_CORRUPT, "the snapshot at index %" PRIu64 " is missing", tail->snapshot - 1);
    }
    rv = check_snapshot(k, &first_point, e);
    if (is_damage(rv)) {
        newest = check_is_still_newest(k, e);
        return newest != DUST_OK ? newest : rv;
    }
    if (rv != DUST_OK) {
        return rv;
    }
    *where = DAMAGE_LOG;
    return check_log(k, *tail, first_point, e);
}

/* Checks that a new process would find working credentials, and records a problem if not. */
static int check_credentials(struct checker *k, struct err *e)
{
    struct err why, problem = {.code = DUST_OK};
    int rv = target_check_credentials(k->archive->target, name_of_cluster(k->archive->generation.number).text, &why);

    /* An outage says nothing about the credentials. */
    if (rv == DUST_AGAIN || rv == DUST_INTERRUPTED) {
        return err_set(e, rv, "%s", why.text);
    }
    k->lacks_credentials = rv != DUST_OK;
    if (k->lacks_credentials) {
        err_set(&problem, rv, "the credentials that the archiver uses are no longer in their file: %s", why.text);
    }
    destination_note_problem(k->d, PROBLEM_CREDENTIALS, problem.text);
    return DUST_OK;
}

/* Publishes the result of a check, and plans the next one. That comes later the more objects were listed. */
static void record_result(struct checker *k, enum damage damage, bool is_new_snapshot, struct err *why)
{
    uint64_t now_ms = clock_ms(), pause_ms = checker_pause_ms(k, true);
    uint64_t share_ms = least(k->n_listed * PAUSE_PER_OBJECT_MS, maintenance_pause_ms(k->maintenance, false));

    k->next_ms = now_ms + (share_ms > pause_ms ? share_ms : pause_ms);
    if (damage == DAMAGE_NONE) {
        k->next_snapshot_ms = 0;
    } else if (k->damage != DAMAGE_NONE && is_new_snapshot) { /* the remedy has not helped */
        k->next_snapshot_ms = k->next_ms;
    }
    k->damage = damage;
    if (damage != DAMAGE_NONE) {
        err_add(why, ". The archiver uploads a new snapshot%s. Find out what deletes or changes the archive's objects",
            damage == DAMAGE_LOG ? ", at the latest after the next commit" : "");
    }
    destination_lock(k->d);
    k->d->checked_us = wall_clock_us();
    destination_unlock(k->d);
    destination_note_problem(k->d, PROBLEM_DAMAGE, damage != DAMAGE_NONE ? why->text : "");
}

/* Checks, when that is due, that the newest snapshot and the log after it would still serve for a restore. */
int checker_run(struct checker *k, const struct header *tail, const struct snapshot_id *newest, struct err *e)
{
    struct snapshot_id id = newest != NULL ? *newest : (struct snapshot_id){.index = 0};
    bool is_new = !snapshot_id_equal(&id, &k->checked);
    bool is_starting = newest != NULL ? id.index < tail->chain_start : tail->snapshot == 0;
    enum damage where;
    struct err why;
    int rv;

    if (is_starting || (!is_new && clock_ms() < k->next_ms)) {
        return DUST_OK; /* in the first case a snapshot is due anyway, and is checked when it is complete */
    }
    k->checked = id;
    k->tally = is_new ? 0 : k->tally;
    k->log_turn = is_new ? UINT64_MAX : k->log_turn;
    k->n_listed = k->next_ms = 0;
    rv = check_objects(k, tail, newest != NULL, &where, &why);
    if (rv == DUST_STALE) {
        k->damage = DAMAGE_NONE; /* no snapshot is due until the newer one has been checked */
        return DUST_OK;
    }
    if (rv != DUST_OK && !is_damage(rv)) {
        return err_set(e, rv, "%s", why.text);
    }
    record_result(k, rv == DUST_OK ? DAMAGE_NONE : where, is_new && newest != NULL, &why);
    return check_credentials(k, e);
}

/* ---- the history before the newest snapshot ---- */

/* Returns the place of the snapshot that the oldest point within the retention needs. */
static size_t oldest_needed(const struct checker *k, const struct snapshot_list *all)
{
    size_t place = 0;

    while (place + 1 < all->n &&
           all->at[place + 1].id.time_us / 1000 + k->maintenance->keep_ms <= wall_clock_us() / 1000) {
        place++;
    }
    return place;
}

/* Could a restore begin at this snapshot, and reach the newest one? */
static int check_from(const struct checker *k, const struct snapshot_id *id, uint64_t *n_listed)
{
    struct checker older = {.archive = k->archive, .checked = *id, .log_turn = UINT64_MAX};
    uint64_t first_point = 0;
    struct err why;
    int rv = check_snapshot(&older, &first_point, &why);

    *n_listed += older.n_listed;
    return rv == DUST_OK ? log_check(k->archive, id->index, k->checked.index, &older.log_turn, n_listed, &why) : rv;
}

void checker_check_history(struct checker *k, const struct snapshot_list *all)
{
    const struct archiver_options *o = k->d->archiver->options;
    size_t place = oldest_needed(k, all);
    uint64_t n_listed = 0;
    int rv = DUST_OK;

    if (all->n == 0 || k->damage != DAMAGE_NONE || !snapshot_id_equal(&k->checked, &all->at[all->n - 1].id)) {
        return;
    }
    if (o->wants_history == NULL || !o->wants_history(o->path)) {
        return;
    }
    if (clock_ms() < k->next_history_ms && snapshot_id_equal(&k->oldest, &all->at[0].id)) {
        return;
    }
    while (place + 1 < all->n && is_damage(rv = check_from(k, &all->at[place].id, &n_listed))) {
        place++;
    }

    /* An outage says nothing about the objects. */
    if ((rv == DUST_OK || is_damage(rv)) &&
        o->note_history(o->path, k->d->url, all->at[place].id.time_us, k->maintenance->keep_ms)) {
        k->oldest = all->at[0].id;
        k->next_history_ms = clock_ms() + n_listed * PAUSE_PER_OBJECT_MS;
    }
}

/* ---- the key file ---- */

/* Reads the key file again, and notes a problem for each target whose key it no longer has. */
void checker_check_key_file(struct archiver *a)
{
    const struct archiver_options *o = a->options;
    struct keys keys = {.n = 0};
    struct err why;

    if (o->key_path == NULL) {
        return;
    }

    /* If a key is missing, `why` has the reason: that the file cannot be read, or else this one. */
    if (o->read_keys(o->key_path, &keys, &why) == DUST_OK) {
        err_set(&why, DUST_REFUSED, "it holds another one");
    }
    for (struct destination *d = a->destinations; d < a->destinations + o->n_urls; d++) {
        struct err problem = {.code = DUST_OK};
        struct progress progress;

        destination_lock(d);
        progress = d->progress;
        destination_unlock(d);
        if (progress.has_tail && !keys_have(&keys, o->keys.key[progress.generation.key].secret)) {
            err_set(&problem, DUST_REFUSED,
                "%s does not give the archive's key any more (%s). Put the key back there. If it is lost, archive to "
                "a new URL",
                o->key_path, why.text);
        }
        destination_note_problem(d, PROBLEM_KEY, problem.text);
    }
    sodium_memzero(&keys, sizeof keys);
}
