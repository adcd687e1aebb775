/* `dust verify`: reads every object, and prints a line for each problem. A gap that the archiver has recorded is named
 * too, but is no damage. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>

#include "tools/dust/archive/core/generations.h"
#include "tools/dust/archive/core/pieces.h"
#include "tools/dust/archive/core/retention.h"
#include "tools/dust/archive/core/walk.h"
#include "tools/dust/archive/restore/readers.h"
#include "tools/dust/common/text.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/quantity.h"
#include "vfs/util/wall_clock.h"

struct verification {
    struct archive archive;
    progress_fn progress;
    uint64_t problems, objects, transactions, snapshots;

    /* About the generation that is being checked. */
    struct catalog catalog;
    struct header *heads;  /* for each listed snapshot; the kind is 0 if it is damaged */
    struct manifest sound; /* the last snapshot without damage */
    size_t next_snapshot;  /* the first one that the walk has not passed */
    uint64_t referred;     /* the last value of header.snapshot that was checked */
    uint64_t walked;       /* log objects */
    uint64_t chain_start;  /* of the last one */
    bool has_base;         /* the walk has passed a snapshot since the last gap or damage, */
    struct point base;     /* the first of them at this point */
};

static void problem(struct verification *v, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static void problem(struct verification *v, const char *fmt, ...)
{
    va_list ap;

    v->problems++;
    va_start(ap, fmt);
    text_print_line(stdout, "problem: ", fmt, ap);
    va_end(ap);
}

/* ---- snapshots ---- */

struct checked_snapshot {
    struct verification *v;
    const struct copy *copy;
    uint64_t index;
    bool is_sound;
};

/* Marks a snapshot as unsound, and reports that unless it has only expired since the listing. */
static void note_damage(struct checked_snapshot *s, const struct err *damage)
{
    s->is_sound = false;
    if (damage->code != DUST_NOTFOUND || s->index >= catalog_oldest_now(&s->v->archive)) {
        problem(s->v, "%s", damage->text);
    }
}

static int on_piece(void *ctx, uint64_t offset, const struct buffer *pages, struct err *e)
{
    struct checked_snapshot *s = ctx;

    s->v->objects++;
    s->v->progress("checking a snapshot", offset, (uint64_t)s->copy->n_pages * s->copy->page_size);
    if (pages == NULL) {
        note_damage(s, e);
    }
    return DUST_OK;
}

/* Decides whether the last sound snapshot has the same pieces for this database, so that they need not be read
 * again. */
static bool is_checked(const struct verification *v, const struct copy *copy)
{
    const struct copy *before = manifest_find(&v->sound, copy->database);

    return before != NULL && snapshot_id_equal(&before->home, &copy->home) &&
           before->first_piece == copy->first_piece && vid_equal(&before->head, &copy->head);
}

/* Reads a snapshot with its pieces, and reports any damage. */
static int check_snapshot(struct verification *v, size_t i, struct err *e)
{
    const struct snapshot_id *id = &v->catalog.snapshots.at[i].id;
    struct checked_snapshot s = {v, NULL, id->index, true};
    struct manifest m = {.copies = NULL};
    int rv = snapshot_get(&v->archive, id, &m, e);

    v->objects++;
    v->snapshots++;
    if (is_damage(rv)) {
        note_damage(&s, e);
        manifest_free(&m);
        rv = DUST_OK;
    }
    for (size_t k = 0; rv == DUST_OK && k < m.n; k++) {
        s.copy = &m.copies[k];
        rv = is_checked(v, s.copy) ? DUST_OK : pieces_read(&v->archive, s.copy, on_piece, &s, e);
    }

    /* Keep the header for the comparison with the log, and the manifest for is_checked. */
    if (rv == DUST_OK && s.is_sound) {
        v->heads[i] = m.header;
        manifest_free(&v->sound);
        v->sound = m;
    } else {
        manifest_free(&m);
    }
    return rv;
}

/* Names a snapshot that should be there, by its pieces if they are left. */
static int report_missing_snapshot(struct verification *v, uint64_t index, const char *more, struct err *e)
{
    struct snapshot_list pieces = {.at = NULL};
    int rv = archive_list_pieces(&v->archive, index, &pieces, e);
    bool has_pieces = pieces.n != 0 && pieces.at[0].id.index == index;
    struct name name = has_pieces ? name_of_snapshot(v->archive.generation.number, &pieces.at[0].id)
                                  : name_in_generation(v->archive.generation.number, "snapshots");

    problem(v, "the snapshot at index %" PRIu64 " is missing (%s)%s", index, name.text, more);
    snapshot_list_free(&pieces);
    return rv;
}

/* Checks that the snapshot which a header refers to exists, unless it has expired or was checked before. */
static int check_reference(struct verification *v, const struct header *h, struct err *e)
{
    const struct snapshot_list *all = &v->catalog.snapshots;

    if (h->snapshot <= v->referred || h->snapshot - 1 < v->catalog.oldest) {
        return DUST_OK;
    }
    v->referred = h->snapshot;
    for (size_t i = 0; i < all->n; i++) {
        if (all->at[i].id.index == h->snapshot - 1) {
            return DUST_OK;
        }
    }
    return report_missing_snapshot(v, h->snapshot - 1, "", e);
}

/* Compares the snapshots before `index` with the point that the log has reached. */
static void pass_snapshots(struct verification *v, const struct point *point, uint64_t index)
{
    const struct snapshot_list *all = &v->catalog.snapshots;

    for (; v->next_snapshot < all->n && all->at[v->next_snapshot].id.index < index; v->next_snapshot++) {
        const struct header *h = &v->heads[v->next_snapshot];
        struct name name = name_of_snapshot(v->archive.generation.number, &all->at[v->next_snapshot].id);

        /* Skip a snapshot that is damaged, or that lies in a damaged part of the log. */
        if (h->kind == OBJECT_NONE || h->to.at.index < point->head_index) {
            continue;
        }
        if (!point_agrees(&h->to, point)) {
            problem(v, "%s is a fork: it has another history than the log", name.text);
        } else if (!v->has_base) {
            v->has_base = true;
            v->base = *point;
            v->base.head_index = h->kind == OBJECT_MANIFEST ? manifest_first_point(h) : point->head_index;
        }
    }
}

/* ---- the log ---- */

/* Prints the range that can be restored in the unbroken part of the log that ends here. */
static void end_chain(struct verification *v, const struct point *end)
{
    char from[TIME_TEXT_SIZE], to[TIME_TEXT_SIZE];

    pass_snapshots(v, end, end->at.index + 1);
    if (v->has_base) {
        print_line("generation %u restores from index %" PRIu64 " (%s) to index %" PRIu64 " (%s)",
            v->archive.generation.number, v->base.head_index, time_text(v->base.head_time_us, from), end->head_index,
            time_text(end->head_time_us, to));
    }
    v->has_base = false;
}

/* Prints a gap that the archiver has recorded, and checks the snapshot that the object refers to. */
static int on_object(struct walk *w, const struct fetched *object, struct err *e)
{
    struct verification *v = w->ctx;
    const struct header *h = &object->header;
    char from[TIME_TEXT_SIZE], to[TIME_TEXT_SIZE];

    v->progress("checking the log", v->walked++, v->catalog.log.n);
    if (h->kind == OBJECT_GAP) {
        end_chain(v, &w->point);
        print_line("gap: the transactions after index %" PRIu64 " (%s), up to index %" PRIu64
                   " (%s), were not archived",
            h->from.head_index, time_text(h->from.head_time_us, from), h->to.head_index,
            time_text(h->to.head_time_us, to));
    }
    v->chain_start = h->chain_start;
    return check_reference(v, h, e);
}

static int on_step(struct walk *w, const struct step *step, struct err *e)
{
    struct verification *v = w->ctx;

    (void)e;
    v->transactions += step->kind == ENVELOPE_CHUNK && step->entry.part == 0;
    if (step->is_shared || step->entry.part == 0) {
        pass_snapshots(v, &w->point, step->record.index);
    }
    return DUST_OK;
}

static void on_damage(struct walk *w, const struct err *damage)
{
    if (w->has_point) {
        end_chain(w->ctx, &w->point);
    }
    problem(w->ctx, "%s", damage->text);
}

/* Checks that the log begins with its start or, after an expiry, at the oldest snapshot that is kept. */
static void check_beginning(struct verification *v)
{
    const struct catalog *c = &v->catalog;
    struct name start = name_of_log(v->archive.generation.number, 0);
    struct name oldest = name_in_generation(v->archive.generation.number, "oldest");

    if (c->oldest_error.code != DUST_OK) {
        problem(v, "%s", c->oldest_error.text);
    } else if (c->has_expired && numbers_up_to(&c->log, c->oldest) == 0) {
        problem(v, "the log object that holds index %" PRIu64 " is missing", c->oldest);
    } else if (!c->has_expired && numbers_up_to(&c->log, 0) == 0) {
        problem(v, "%s is missing; or, if it has expired, %s is", start.text, oldest.text);
    }
}

/* Checks that the log reaches as far as `latest` says, and that its last part has a snapshot. */
static int check_ending(struct verification *v, const struct walk *w, struct err *e)
{
    const struct catalog *c = &v->catalog;
    bool has_snapshot = c->snapshots.n != 0 && c->snapshots.at[c->snapshots.n - 1].id.index >= v->chain_start;
    int rv = c->latest_error.code == DUST_OK ? check_reference(v, &c->latest, e) : DUST_OK;
    struct err why;

    if (w->has_point) {
        end_chain(v, &w->point);
    }
    if ((w->has_point || c->latest_error.code != DUST_OK) &&
        catalog_check_end(&v->archive, c, &w->point, &why) != DUST_OK) {
        problem(v, "%s", why.text);
    }

    /* If a header refers to that snapshot, check_reference has reported it already. */
    if (rv == DUST_OK && !has_snapshot && v->referred <= v->chain_start) {
        rv = report_missing_snapshot(
            v, v->chain_start, ", so the end of the log cannot be restored. An archiver may still be uploading it", e);
    }
    return rv;
}

static void list_databases(const struct verification *v)
{
    for (const struct copy *c = v->sound.copies; c < v->sound.copies + v->sound.n; c++) {
        if (c->n_pages != 0 && strcmp(c->name, DIRECTORY_MEMBER) != 0 && !is_file_pack(c->name)) {
            print_line("generation %u has the database %s in its snapshot at index %" PRIu64,
                v->archive.generation.number, c->name, v->sound.header.to.at.index);
        }
    }
}

/* Checks the snapshots and the log of the generation whose catalog has been read. */
static int check_objects(struct verification *v, struct err *e)
{
    struct walk w = {
        .archive = &v->archive, .ctx = v, .on_object = on_object, .on_step = on_step, .on_damage = on_damage};
    const struct catalog *c = &v->catalog;
    int rv = DUST_OK;

    v->heads = calloc(c->snapshots.n + 1, sizeof *v->heads);
    if (v->heads == NULL) {
        return out_of_memory(e);
    }
    v->next_snapshot = v->referred = v->walked = v->chain_start = 0;

    /* The 2 stands for the object in clusters/ and `latest`. An expiry adds `oldest`. */
    v->objects += 2 + c->has_expired + c->log.n;

    /* The snapshots come first, because the walk compares their headers with the log. */
    for (size_t i = 0; rv == DUST_OK && i < c->snapshots.n; i++) {
        rv = check_snapshot(v, i, e);
    }
    if (rv == DUST_OK) {
        check_beginning(v);
        rv = c->has_expired ? check_reference(v, &(struct header){.snapshot = c->oldest + 1}, e) : DUST_OK;
    }
    if (rv == DUST_OK) {
        rv = walk_log(&w, &c->log, 0, c->log.n, e);
    }
    if (rv == DUST_OK) {
        rv = check_ending(v, &w, e);
    }
    if (rv == DUST_OK && v->sound.header.kind == OBJECT_MANIFEST) {
        list_databases(v);
    }
    manifest_free(&v->sound);
    free(v->heads);
    return rv;
}

/* Prints the generation's retention, or reports its damage. Version 0.2.0 did not write it, so it may be missing. */
static int check_retention(struct verification *v, struct err *e)
{
    unsigned number = v->archive.generation.number;
    char keep[DURATION_TEXT_SIZE];
    struct header h;
    int rv = archive_get(&v->archive, name_in_generation(number, "retention"), &h, NULL, e);

    v->objects += rv != DUST_NOTFOUND;
    if (rv == DUST_OK) {
        print_line("generation %u has a retention of %s", number, duration_text(h.keep_ms, keep));
    } else if (is_damage(rv) && rv != DUST_NOTFOUND) {
        problem(v, "%s", e->text);
    }
    return is_damage(rv) ? DUST_OK : rv;
}

/* Checks every object of one generation. It fails only if the check cannot go on. */
static int check_generation(struct verification *v, unsigned number, bool is_last, struct err *e)
{
    int rv = generation_enter(&v->archive, number, e);

    if (rv == DUST_CORRUPT || rv == DUST_NOTFOUND) {
        problem(v, "%s", e->text);
    } else if (rv != DUST_OK) {
        return rv;
    }
    rv = catalog_read(&v->archive, &v->catalog, e);

    /* A cluster that ended before it had archived anything is no problem once another has followed it. */
    if (rv == DUST_OK && !is_last && catalog_is_unused(&v->catalog)) {
        print_line("generation %u is empty", number);
    } else if (rv == DUST_OK) {
        rv = check_objects(v, e);
        if (rv == DUST_OK) {
            rv = check_retention(v, e);
        }
    }
    catalog_free(&v->catalog);
    return rv;
}

static const char *plural(uint64_t n)
{
    return n == 1 ? "" : "s";
}

/* Runs `dust verify`: checks every generation, and prints the totals if nothing is damaged. */
int verify_run(const struct reader *r, progress_fn progress, struct err *e)
{
    struct verification v = {.progress = progress};
    struct numbers all = {.at = NULL};
    int rv = archive_open(&v.archive, r->url, r->keys, NULL, r->retries, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = generations_require(&v.archive, &all, e);
    for (size_t i = 0; rv == DUST_OK && i < all.n; i++) {
        rv = check_generation(&v, (unsigned)all.at[i], i + 1 == all.n, e);
    }
    if (rv == DUST_OK && v.problems != 0) {
        rv = err_set(e, DUST_CORRUPT,
            "found %" PRIu64 " problem%s. Put those objects back from a copy, or begin a new archive at another URL",
            v.problems, plural(v.problems));
    } else if (rv == DUST_OK) {
        print_line("ok: %" PRIu64 " objects, with %" PRIu64 " snapshot%s and %" PRIu64 " transaction%s", v.objects,
            v.snapshots, plural(v.snapshots), v.transactions, plural(v.transactions));
    }
    numbers_free(&all);
    archive_close(&v.archive);
    return rv;
}
