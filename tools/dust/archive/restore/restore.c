/* A restore finds its point, writes the newest snapshot before it to a new file, and applies the log up to the point.
 * If the member has several databases at that point, replay.c writes the files.
 *
 * Invariants
 *   - The file gets its name only when its version id equals the point's, and it never replaces a database.
 *   - The point is never an earlier one than was asked for. If that one cannot be reached, the error names another.
 *   - A time after the end of one generation gets that end only if the next one has all that its cluster committed.
 *
 * Failure cases
 *   - A snapshot is damaged: an older one is used, with more of the log. The result is the same.
 *   - The log is damaged, the target fails, or the disk is full: nothing is left behind. */
#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdarg.h>
#include <unistd.h>

#include "tools/dust/archive/core/pieces.h"
#include "tools/dust/archive/core/succession.h"
#include "tools/dust/archive/core/walk.h"
#include "tools/dust/archive/restore/awaited.h"
#include "tools/dust/archive/restore/image.h"
#include "tools/dust/archive/restore/locate.h"
#include "tools/dust/archive/restore/readers.h"
#include "tools/dust/archive/restore/recorded.h"
#include "tools/dust/archive/restore/replay.h"
#include "tools/dust/archive/restore/transaction.h"
#include "vfs/format/lineage.h"
#include "vfs/util/wall_clock.h"

struct restore {
    const struct restore_request *request;
    struct archive archive;
    struct catalog catalog;
    struct located located;
    struct new_file file;
    struct manifest snapshot;
    struct image image;
    struct replay replay;
    struct restored *result;
};

static struct {
    pthread_mutex_t mutex;
    const char *name; /* of the unfinished file; NULL: there is none, or it has no name */
} unfinished = {.mutex = PTHREAD_MUTEX_INITIALIZER};

static void set_unfinished(const char *name)
{
    pthread_mutex_lock(&unfinished.mutex);
    unfinished.name = name != NULL && name[0] != '\0' ? name : NULL;
    pthread_mutex_unlock(&unfinished.mutex);
}

void restore_abandon(void)
{
    pthread_mutex_lock(&unfinished.mutex);
    if (unfinished.name != NULL) {
        unlink(unfinished.name);
    }
    pthread_mutex_unlock(&unfinished.mutex);
}

static void tell(say_fn say, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static void tell(say_fn say, const char *fmt, ...)
{
    char line[ERR_TEXT_MAX + SQL_SHOWN_MAX + DATABASE_NAME_MAX];
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(line, sizeof line, fmt, ap);
    va_end(ap);
    say(line);
}

/* ---- choosing the point ---- */

/* Enters a generation, reads its catalog, and finds the point in it. With `has_earlier`, an empty generation gives
 * DUST_VOID, so that the caller tries the one before it. */
static int locate_in(struct restore *s, unsigned generation, bool has_earlier, struct err *e)
{
    const struct restore_request *r = s->request;
    int rv = generation_enter(&s->archive, generation, e);

    if ((rv == DUST_CORRUPT || rv == DUST_NOTFOUND) && !r->force) {
        err_add(e, ". It holds no data: to restore without it, add --force");
        return DUST_CORRUPT;
    }
    if (rv != DUST_OK && rv != DUST_CORRUPT && rv != DUST_NOTFOUND) {
        return rv;
    }
    catalog_free(&s->catalog);
    rv = catalog_read(&s->archive, &s->catalog, e);
    if (rv == DUST_OK && has_earlier && catalog_is_unused(&s->catalog)) {
        return err_set(e, DUST_VOID, "generation %u is empty", generation);
    }
    if (rv == DUST_OK && s->catalog.log.n == 0) {
        struct name start = name_of_log(generation, 0);

        return err_set(e, DUST_CORRUPT,
            "the archive has no log: %s is missing. If the archiver has just started, try again", start.text);
    }
    return rv == DUST_OK ? locate(&s->archive, &s->catalog, r, &s->located, e) : rv;
}

/* Finds the generation that a restore uses by default. It refuses to choose in a dispute, and warns of what its choice
 * leaves out. */
static int find_current(struct restore *s, const struct numbers *all, unsigned *number, struct err *e)
{
    struct succession found;
    int rv = succession_resolve(&s->archive, all, &found, e);

    if (rv != DUST_OK) {
        return rv;
    }
    if (found.is_disputed) {
        return err_set(e, DUST_REFUSED,
            "two clusters have used this archive at the same time. Look at `dust history`, and choose one with "
            "`dust restore` and --generation %u or --generation %u",
            found.rival, found.current);
    }
    if (found.rival != 0) {
        tell(s->request->warn,
            "the cluster of generation %u has run since generation %u was begun, which is therefore taken for a copy. "
            "To restore that one, use --generation %u",
            found.current, found.rival, found.rival);
    }
    if (found.overrun != 0) {
        tell(s->request->warn,
            "the last transactions of generation %u were uploaded after generation %u had begun, which lacks them. "
            "`dust history` lists them",
            found.overrun, found.current);
    }
    *number = found.current;
    return DUST_OK;
}

/* The generation that was the current one before the archive's, or 0. */
static unsigned predecessor(const struct restore *s, const struct numbers *all)
{
    const struct generation *g = &s->archive.generation;
    size_t place = numbers_up_to(all, g->number - 1);

    /* Version 0.2.0 did not record which generation was current. Without that record, take the previous number. */
    if (g->earlier_recorded != 0 && g->earlier != 0) {
        return numbers_contain(all, g->earlier) ? g->earlier : 0;
    }
    return place != 0 ? (unsigned)all->at[place - 1] : 0;
}

static void warn_of_doubt(const struct restore_request *r, const struct located *l)
{
    if (l->doubt[0] != '\0') {
        tell(r->warn,
            "the times in the archive cannot be trusted, because a clock was wrong: %s. Check the point with `dust "
            "history`, or choose it with --index or --before",
            l->doubt);
    }
}

/* Sets *is_whole unless the generation's cluster may have committed something before the first point of its log. That is
 * so if the start has expired or is lost, or if the archiver began late. */
static int check_has_beginning(struct restore *s, bool *is_whole, struct err *e)
{
    struct log_tail start = {.exists = true};
    int rv;

    *is_whole = s->catalog.log.n == 0;
    if (*is_whole) {
        return DUST_OK;
    }
    rv = archive_get_header(&s->archive, name_of_log(s->archive.generation.number, 0), &start.header, e);
    *is_whole = rv == DUST_OK && !s->catalog.has_expired && !log_tail_has_transactions(&start);
    return is_damage(rv) ? DUST_OK : rv;
}

/* Returns the first index to which the generation's first snapshot leads, or 0 if that is not known. With several
 * databases, that is later than the start of the log. */
static uint64_t first_restorable(struct restore *s)
{
    const struct snapshot_list *all = &s->catalog.snapshots;
    struct header h;
    struct err e;

    if (all->n == 0 || archive_get_header(&s->archive, name_of_snapshot(s->archive.generation.number, &all->at[0].id),
                           &h, &e) != DUST_OK) {
        return 0;
    }
    return manifest_first_point(&h);
}

/* Refuses a time between the end of the archive's generation, which is the located point, and the generation `next`. */
static int between_generations(const struct restore *s, unsigned next, uint64_t first_point, struct err *e)
{
    const struct located *l = &s->located;
    char time[TIME_TEXT_SIZE];

    err_set(e, DUST_REFUSED,
        "that point is in a gap between two generations, of which the archive has nothing. Use --generation %u for the "
        "last point before the gap (%s)",
        s->archive.generation.number, time_text(l->point.head_time_us, time));
    if (next != 0) {
        err_add(e, ", or --generation %u --index %" PRIu64 " for the first one after it (about %s)", next,
            first_point > l->oldest_index ? first_point : l->oldest_index, time_text(l->oldest_time_us, time));
    }
    return DUST_REFUSED;
}

/* Looks for a time or a text in a generation, and then in those before it. */
static int locate_backwards(struct restore *s, const struct numbers *all, unsigned number, struct err *e)
{
    const struct restore_request *r = s->request;
    bool has_gap = false;
    unsigned next = 0;
    uint64_t first_point = 0; /* of `next` */
    int rv = locate_in(s, number, number != all->at[0], e);

    while ((rv == DUST_VOID || rv == DUST_NOTFOUND) && (number = predecessor(s, all)) != 0) {
        bool is_whole;

        if (rv == DUST_NOTFOUND) {
            next = s->archive.generation.number;
            first_point = first_restorable(s);
        }
        rv = check_has_beginning(s, &is_whole, e);
        if (rv != DUST_OK) {
            return rv;
        }

        /* Without a record of the predecessor, a generation in between may be gone. */
        has_gap = has_gap || !is_whole ||
                  (number != s->archive.generation.earlier && number + 1 != s->archive.generation.number);
        rv = locate_in(s, number, number != all->at[0], e);
    }
    s->located.gaps += has_gap && r->wanted != WANTED_TIME; /* a gap can hide only a later match of a text */
    if (rv == DUST_OK && has_gap && r->wanted == WANTED_TIME && s->located.is_end &&
        r->value > s->located.point.head_time_us) {
        return between_generations(s, next, first_point, e);
    }
    return rv;
}

/* Finds the requested point, and leaves the archive and the catalog in its generation. */
static int choose_point(struct restore *s, struct err *e)
{
    const struct restore_request *r = s->request;
    bool may_go_back = r->generation == 0 && (r->wanted == WANTED_TIME || r->wanted == WANTED_BEFORE);
    struct numbers all = {.at = NULL};
    unsigned number = r->generation;
    int rv = generations_require(&s->archive, &all, e);

    if (rv == DUST_OK && number != 0 && !numbers_contain(&all, number)) {
        rv = err_set(e, DUST_REFUSED, "the archive has no generation %u. `dust verify` lists its generations", number);
    }
    if (rv == DUST_OK && number == 0) {
        rv = find_current(s, &all, &number, e);
    }
    if (rv == DUST_OK) {
        /* A time or a text may lie in an earlier generation. An index cannot, because each generation counts its
         * own. */
        rv = may_go_back ? locate_backwards(s, &all, number, e) : locate_in(s, number, false, e);
    }
    warn_of_doubt(r, &s->located);
    numbers_free(&all);
    return rv;
}

static void warn_of_hidden_matches(const struct restore *s)
{
    const struct restore_request *r = s->request;
    const struct located *l = &s->located;

    if (l->gaps != 0) {
        tell(r->warn, "the archive has a gap after that transaction, which could hide a newer match");
    }
    if (l->incomplete_texts != 0) {
        tell(r->warn,
            "the SQL of %" PRIu64 " later transaction%s was not recorded in full, which could hide a newer match%s",
            l->incomplete_texts, l->incomplete_texts == 1 ? "" : "s",
            l->missing_texts != 0 ? ". " WHY_NO_SQL ". " WITHOUT_SQL : "");
    }
}

/* Tells the user which point is being restored, and what that includes or leaves out. */
static void tell_point(const struct restore *s)
{
    const struct restore_request *r = s->request;
    const struct located *l = &s->located;
    char time[TIME_TEXT_SIZE], generation[32] = "";

    if (s->archive.generation.number != 1) {
        snprintf(generation, sizeof generation, " of generation %u", s->archive.generation.number);
    }
    tell(r->say, "Restoring to index %" PRIu64 "%s, at %s%s", l->point.head_index, generation,
        time_text(l->point.head_time_us, time),
        l->is_end                    ? ", the end of the archive."
        : r->wanted == WANTED_BEFORE ? ", just before this transaction:"
                                     : ".");
    if (r->wanted == WANTED_BEFORE) {
        tell(r->say, "  %" PRIu64 "  %s  member %" PRIu64 "  %s%s%s", l->index, time_text(l->time_us, time), l->member,
            l->name, l->name[0] != '\0' ? ": " : "", l->sql);
    }
    if (l->has_files_changed) {
        tell(r->warn,
            "files were changed just before that transaction, at index %" PRIu64 ", and this point has those changes. "
            "`dust restore --file PATH` brings back a file that was deleted",
            l->files_index);
    } else if (l->files_index != 0) {
        tell(r->say, "The file changes that led up to it are left out too. To keep them, use --index %" PRIu64 ".",
            l->index - 1);
    }
    if (l->requests != 0) {
        tell(r->warn, "that transaction holds %u HTTP requests that were committed together, and all are left out",
            l->requests);
    }
    warn_of_hidden_matches(s);
}

/* ---- the snapshot ---- */

static bool leads_to_point(const struct restore *s, const struct snapshot_id *id)
{
    return id->index >= s->located.chain_start && id->index <= s->located.point.head_index;
}

/* Says that no snapshot leads to the point, and suggests an earlier point where there is one. */
static int no_snapshot(struct restore *s, struct err *e)
{
    uint64_t start = s->located.chain_start;
    size_t n = numbers_up_to(&s->catalog.log, start);
    struct name folder = name_in_generation(s->archive.generation.number, "snapshots");

    err_set(e, DUST_CORRUPT,
        "the snapshot that leads to index %" PRIu64
        " is missing from %s. If an archiver is still uploading it, try again later",
        s->located.point.head_index, folder.text);

    /* If other objects come before the one with the chain's start, that one is a gap. */
    if (n > 1) {
        err_add(e, ". To restore the last point before the gap, use --index %" PRIu64, s->catalog.log.at[n - 1] - 1);
    } else if (s->archive.generation.earlier != 0) {
        err_add(e, ". To restore the cluster before this one, use --generation %u", s->archive.generation.earlier);
    }
    return DUST_CORRUPT;
}

/* ---- the log ---- */

static int apply_step(struct walk *w, const struct step *step, struct err *e)
{
    struct restore *s = w->ctx;

    w->is_done = step->record.transaction_index > s->located.point.head_index;
    if (w->is_done) {
        return DUST_OK;
    }
    return s->located.point.at.is_shared ? replay_step(&s->replay, step, e) : image_apply(&s->image, &step->entry, e);
}

static int on_object(struct walk *w, const struct fetched *object, struct err *e)
{
    const struct restore *s = w->ctx;
    uint64_t first = s->snapshot.header.to.at.index;

    s->request->progress("applying the log", w->point.at.index - first, s->located.point.head_index - first);
    return object->header.kind == OBJECT_LOG || object->header.to.at.index <= w->point.at.index
               ? DUST_OK
               : err_set(e, DUST_CORRUPT, "%s records a gap between the snapshot and the point", object->name.text);
}

/* Walks the log object in which the snapshot's point lies, which shows that the snapshot is part of this history. */
static int check_snapshot_is_in_log(struct restore *s, struct walk *w, size_t place, struct err *e)
{
    uint64_t index = s->snapshot.header.to.at.index;
    struct name name = name_of_log(s->archive.generation.number, 0);
    int rv = place != 0 ? walk_log(w, &s->catalog.log, place - 1, place, e)
                        : err_set(e, DUST_CORRUPT, "the log's first object, such as %s, is missing", name.text);

    /* If the next object begins right after the snapshot, the damaged one has no data that is needed. */
    if (rv == DUST_CORRUPT && place < s->catalog.log.n && s->catalog.log.at[place] == index + 1) {
        err_add(e, ". It holds no data that is needed: to restore without it, add --force");
        return s->request->force ? DUST_OK : DUST_REFUSED;
    }
    return rv;
}

/* Applies the log from the snapshot up to the point, and checks that it has arrived at that very version. */
static int apply_log(struct restore *s, struct err *e)
{
    const struct numbers *log = &s->catalog.log;
    const struct point *goal = &s->located.point;
    struct walk w = {.archive = &s->archive,
        .ctx = s,
        .on_object = on_object,
        .on_step = apply_step,
        .has_point = true,
        .point = s->snapshot.header.to};
    size_t first = numbers_up_to(log, w.point.at.index), end = numbers_up_to(log, goal->head_index);
    int rv = check_snapshot_is_in_log(s, &w, first, e);

    if (rv == DUST_OK && !w.is_done) {
        rv = walk_log(&w, log, first, end, e);
    }
    if (rv == DUST_OK && w.point.at.index < goal->head_index) {
        rv = missing_log_after(&s->archive, w.point.at.index, goal->head_index, e);
    } else if (rv == DUST_OK && (w.point.at.chunk != 0 || !point_agrees(&w.point, goal))) {
        rv = err_set(e, DUST_CORRUPT, "the log forks before index %" PRIu64, goal->head_index);
    }

    /* Unless the fault is the snapshot's, the last transaction that was reached can be restored. */
    if (rv == DUST_CORRUPT && !s->replay.is_snapshot_damaged && w.point.head_index < goal->head_index) {
        err_add(e, ". To restore what comes before it, use --index %" PRIu64, w.point.head_index);
    }
    return rv;
}

/* ---- one database ---- */

static int write_piece(void *ctx, uint64_t offset, const struct buffer *pages, struct err *e)
{
    struct restore *s = ctx;
    const struct copy *copy = s->snapshot.copies;

    if (pages == NULL) {
        return e->code;
    }
    s->request->progress("restoring the snapshot", offset, (uint64_t)copy->n_pages * copy->page_size);
    return new_file_write(&s->file, pages->data, pages->len, offset, e);
}

/* Records in the file's header which cluster it comes from, and gives the file its name. */
static int publish(struct restore *s, struct err *e)
{
    uint8_t origin[ORIGIN_SIZE];
    int rv;

    origin_encode(origin, &s->snapshot.header.cluster, NULL);
    rv = new_file_write(&s->file, origin, sizeof origin, ORIGIN_OFFSET, e);
    return rv == DUST_OK ? new_file_publish(&s->file, false, e) : rv;
}

/* Builds the file of a single database from the chosen snapshot and the log, and publishes it. */
static int build_file(struct restore *s, bool *is_snapshot_damaged, struct err *e)
{
    const struct copy *copy = s->snapshot.copies;
    int rv = ftruncate(s->file.fd, 0) == 0 ? DUST_OK : err_sys(e, errno, "cannot write %s", s->file.path);

    /* The file has just been emptied, because an attempt with a damaged snapshot may have left pages in it. */
    if (rv == DUST_OK) {
        rv = pieces_read(&s->archive, copy, write_piece, s, e);
    }
    *is_snapshot_damaged = is_damage(rv);
    if (rv == DUST_OK) {
        rv = image_init(&s->image, &s->file, copy->page_size, copy->n_pages, e);
    }
    if (rv == DUST_OK) {
        rv = apply_log(s, e);
    }
    if (rv == DUST_OK) {
        rv = image_finish(&s->image, e);
    }
    if (rv == DUST_OK) {
        rv = image_make_plain(&s->file, e);
    }
    return rv == DUST_OK ? publish(s, e) : rv;
}

/* ---- several ---- */

/* For --before, checks that the matching entry took effect. A shared log also has the entries that were rejected, such
 * as one that was sent twice. The point before such an entry may be after the transaction that is meant. */
static int check_match(const struct restore *s, struct err *e)
{
    const struct located *l = &s->located;
    const struct account *a = ledger_find(&s->replay.ledger, l->database);

    /* It did if its database exists at the point and has its parent as the head, or if it is the create of that
     * database. */
    if (s->request->wanted != WANTED_BEFORE ||
        (a != NULL ? a->dropped_at == 0 && (vid_none(&l->parent) || vid_equal(&a->head, &l->parent))
                   : l->database == l->index)) {
        return DUST_OK;
    }
    return err_set(e, DUST_REFUSED,
        "the newest match, at index %" PRIu64 ", did not take effect. Find the transaction with `dust history`, and "
        "give the index before it with --index",
        l->index);
}

static int replay_log(struct restore *s, const uint64_t *only_id, struct err *e)
{
    int rv;

    s->replay =
        (struct replay){.archive = &s->archive, .request = s->request, .snapshot = &s->snapshot, .only_id = only_id};
    rv = replay_begin(&s->replay, e);
    return rv == DUST_OK ? apply_log(s, e) : rv;
}

/* Builds the files of several databases from the chosen snapshot and the shared log. */
static int build_files(struct restore *s, bool *is_snapshot_damaged, struct err *e)
{
    uint64_t renamed;
    int rv = replay_log(s, s->request->database_id, e);

    /* The database got the wanted name only on the way, so it was passed over. Replay again, by its id. */
    if (rv == DUST_OK && replay_find_renamed(&s->replay, &renamed)) {
        replay_free(&s->replay, false);
        rv = replay_log(s, &renamed, e);
    }
    if (rv == DUST_OK) {
        rv = check_match(s, e);
    }
    if (rv == DUST_OK) {
        rv = replay_finish(&s->replay, s->result, e);
    }
    *is_snapshot_damaged = s->replay.is_snapshot_damaged;
    replay_free(&s->replay, rv == DUST_OK);
    return rv;
}

/* ---- the whole ---- */

/* Builds the result from the newest snapshot that leads to the point, and falls back on older ones while they are
 * damaged. */
static int build_from_newest_sound_snapshot(struct restore *s, struct err *e)
{
    const struct snapshot_list *all = &s->catalog.snapshots;
    struct err damage = {.code = DUST_OK};
    uint64_t later_point = 0;

    for (size_t i = all->n; i-- > 0;) {
        bool is_damaged;
        int rv;

        if (!leads_to_point(s, &all->at[i].id)) {
            continue;
        }
        rv = snapshot_get(&s->archive, &all->at[i].id, &s->snapshot, e);
        is_damaged = is_damage(rv);

        /* The databases were copied one after another, and some of these copies may be newer than the point. */
        if (rv == DUST_OK && manifest_first_point(&s->snapshot.header) > s->located.point.head_index) {
            later_point = manifest_first_point(&s->snapshot.header);
            continue;
        }
        if (damage.code != DUST_OK) {
            tell(s->request->warn, "%s. Using an older snapshot, which gives the same result", damage.text);
        }
        if (rv == DUST_OK) {
            rv = s->located.point.at.is_shared ? build_files(s, &is_damaged, e) : build_file(s, &is_damaged, e);
        }

        /* Only damage to the snapshot is worth another attempt. */
        if (!is_damaged) {
            return rv;
        }
        damage = *e;
    }
    if (damage.code != DUST_OK) {
        return err_set(e, DUST_CORRUPT,
            "%s, and no other snapshot leads to this point. Put the object back from a copy, or use another archive",
            damage.text);
    }
    if (later_point != 0) {
        return err_set(e, DUST_REFUSED,
            "the only snapshot before that point was still being taken then. Use --index %" PRIu64
            " for the first point that it leads to",
            later_point);
    }
    return no_snapshot(s, e);
}

/* Chooses the point, checks that the request makes sense there, and builds the result. */
static int build(struct restore *s, struct err *e)
{
    const struct restore_request *r = s->request;
    int rv = choose_point(s, e);

    if (rv != DUST_OK) {
        return rv;
    }

    /* A log that is not shared has one database, whose id is 0 and whose name is not recorded. */
    if (!s->located.point.at.is_shared && r->accepts != NULL && r->path == NULL) {
        return err_set(e, DUST_VOID, "at that point the archive has only one database");
    }
    if (!s->located.point.at.is_shared && (r->databases != NULL || r->path == NULL)) {
        return err_set(e, DUST_REFUSED, "at that point the archive has only one database, and not its name. %s",
            r->databases != NULL ? "Leave out --database" : "Restore it to a new file instead of a directory");
    }
    if (!s->located.point.at.is_shared && r->database_id != NULL && *r->database_id != 0) {
        return err_set(e, DUST_VOID, "the database does not exist at that point");
    }

    /* When everything is restored, the file changes that led up to the matching transaction are left out with it. */
    if (r->wanted == WANTED_BEFORE && r->databases == NULL && r->database_id == NULL) {
        rv = awaited_leave_out(&s->archive, &s->catalog, &s->located, e);
        if (rv != DUST_OK) {
            return rv;
        }
    }
    tell_point(s);
    return build_from_newest_sound_snapshot(s, e);
}

/* Runs a restore, from opening the archive to reporting the point that was reached. */
int restore_run(const struct restore_request *r, struct restored *out, struct err *e)
{
    struct restore s = {.request = r, .result = out};
    int rv = archive_open(&s.archive, r->from.url, r->from.keys, NULL, r->from.retries, e);

    *out = (struct restored){.files = NULL};
    if (rv != DUST_OK) {
        return rv;
    }
    s.archive.workers_max = r->downloads;
    if (r->path == NULL) {
        rv = build(&s, e);
    } else if ((rv = new_file_open(&s.file, r->path, r->mode, e)) == DUST_OK) {
        /* restore_abandon can then delete the temporary file if the process is ended. */
        set_unfinished(s.file.temporary);
        rv = build(&s, e);
        set_unfinished(NULL);
        new_file_close(&s.file);
    }
    out->generation = s.archive.generation.number;
    out->index = s.located.point.head_index;
    out->time_us = s.located.point.head_time_us;
    image_free(&s.image);
    manifest_free(&s.snapshot);
    catalog_free(&s.catalog);
    archive_close(&s.archive);
    return rv;
}

/* Finds the transaction that a request means, without restoring anything. */
int restore_find(const struct restore_request *r, bool is_exact, struct found_transaction *out, struct err *e)
{
    struct restore s = {.request = r};
    int rv = archive_open(&s.archive, r->from.url, r->from.keys, NULL, r->from.retries, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = choose_point(&s, e);
    if (rv == DUST_OK) {
        rv = transaction_find(&s.archive, &s.catalog, r, &s.located, is_exact, out, e);
    }

    /* The counts of what could hide a match are about the located transaction, and not about an earlier one. */
    if (rv == DUST_OK && out->transaction.index >= s.located.index) {
        warn_of_hidden_matches(&s);
    }
    catalog_free(&s.catalog);
    archive_close(&s.archive);
    return rv;
}

/* Finds the generation and the index at which a restore would end, without restoring anything. */
int restore_locate(const struct restore_request *r, struct archive_end *out, struct err *e)
{
    struct restore s = {.request = r};
    int rv = archive_open(&s.archive, r->from.url, r->from.keys, NULL, r->from.retries, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = choose_point(&s, e);
    if (rv == DUST_OK) {
        warn_of_hidden_matches(&s);
        *out = (struct archive_end){s.archive.generation.number, s.located.point.head_index, s.located.point.at.head};
    }
    catalog_free(&s.catalog);
    archive_close(&s.archive);
    return rv;
}

/* Finds both ends of a span: the request's point, and then its beginning in the same generation. */
static int locate_span(struct restore *s, enum wanted since, uint64_t value, struct span *out, struct err *e)
{
    struct restore_request start = *s->request;
    struct located located = {.is_end = false};
    int rv = choose_point(s, e);

    if (rv != DUST_OK) {
        return rv;
    }
    warn_of_hidden_matches(s);
    start.wanted = since;
    start.value = value;
    rv = locate(&s->archive, &s->catalog, &start, &located, e);
    warn_of_doubt(s->request, &located);
    out->after = located.point.head_index;
    out->up_to = s->located.point.head_index;
    return rv;
}

/* Finds the two ends of a range of the log, and looks at the transactions between them. */
int restore_survey(const struct restore_request *r, enum wanted since, uint64_t value, struct span *out, struct err *e)
{
    struct restore s = {.request = r};
    int rv = archive_open(&s.archive, r->from.url, r->from.keys, NULL, r->from.retries, e);

    *out = (struct span){.undos = NULL};
    if (rv != DUST_OK) {
        return rv;
    }
    rv = locate_span(&s, since, value, out, e);
    if (rv == DUST_OK) {
        rv = transaction_survey(&s.archive, &s.catalog, r, out, e);
    }
    catalog_free(&s.catalog);
    archive_close(&s.archive);
    return rv;
}
