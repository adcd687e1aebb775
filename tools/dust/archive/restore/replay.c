/* The log is read once, whatever the number of databases. Their chunks are interleaved, and a transaction can be given
 * up after some of them, so each chunk first goes to a spool file. When that has grown large, and at the end, the
 * committed transactions are applied one database at a time. So only one database is open at any moment.
 *
 *   no file ──its copy from the snapshot is written, or it was created in the log──▶ a file ──it is dropped──▶ no file
 *
 * Invariants
 *   - A file has only whole transactions, each checked against its id and applied to its parent.
 *   - The files are named after the databases' ids. No name from the archive becomes a path here.
 *
 * Failure cases: after any error the files are deleted. */
#include "tools/dust/archive/restore/replay.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/archive/core/walk.h"
#include "tools/dust/archive/restore/image.h"
#include "vfs/paths/sync_names.h"

#define SPOOL_BYTES ((uint64_t)256 << 20)

/* The data of an account. */
struct backlog {
    struct numbers chunks; /* for each, its offset in the spool and its size */
    size_t committed;      /* so many of those numbers are of whole transactions */
    bool has_file;
    uint32_t page_size, n_pages; /* of the file */
};

static const char *path_of(const struct replay *p, const struct account *a, char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, "%s/%" PRIu64, p->request->work, a->id);
    return out;
}

/* Returns the name of the database if exactly one is asked for. With several names no database is passed over on the
 * way, because each rename would take another replay. */
static const char *only_name(const struct replay *p)
{
    const struct selection *names = p->request->databases;

    return names != NULL && names->n == 1 ? names->items[0] : NULL;
}

/* Decides whether a database's chunks are kept, by what is known of it so far. */
static bool is_wanted(const struct replay *p, const struct account *a)
{
    const struct restore_request *r = p->request;
    const char *name = only_name(p);

    if (p->only_id != NULL) {
        return a->dropped_at == 0 && a->id == *p->only_id;
    }
    if (r->accepts != NULL && !r->accepts(r->user, a->id, a->name, a->dropped_at != 0)) {
        return false;
    }
    if (r->databases != NULL && is_file_pack(a->name) && !selection_has(r->databases, a->name)) {
        return false; /* a pack never gets another name */
    }

    /* The first database's name may not be known yet. A database that is renamed to the wanted name takes another
     * replay. */
    return a->dropped_at == 0 &&
           (name == NULL || a->name[0] == '\0' || (a->renamed_at == 0 && strcmp(a->name, name) == 0));
}

/* NULL: out of memory. */
static struct backlog *backlog_of(struct account *a)
{
    if (a->data == NULL) {
        a->data = calloc(1, sizeof(struct backlog));
    }
    return a->data;
}

/* Frees what is kept for a database, and deletes its file unless `keeps_file`. */
static void forget(const struct replay *p, struct account *a, bool keeps_file)
{
    struct backlog *b = a->data;
    char path[PATH_MAX];

    if (b == NULL) {
        return;
    }
    if (b->has_file && !keeps_file) {
        unlink(path_of(p, a, path));
    }
    numbers_free(&b->chunks);
    free(b);
    a->data = NULL;
}

int replay_begin(struct replay *p, struct err *e)
{
    int rv = ledger_begin(&p->ledger, p->snapshot, e);

    if (rv == DUST_OK && mkdir(p->request->work, 0700) != 0) {
        return err_sys(e, errno, "cannot create %s", p->request->work);
    }
    snprintf(p->spool_path, sizeof p->spool_path, "%s/spool", p->request->work);
    if (rv == DUST_OK) {
        rv = new_file_open(&p->spool, p->spool_path, 0600, e);
    }

    /* replay_free closes the spool only if it has a path. */
    p->spool.path = rv == DUST_OK ? p->spool.path : NULL;
    return rv;
}

void replay_free(struct replay *p, bool is_complete)
{
    for (size_t i = 0; i < p->ledger.n; i++) {
        forget(p, &p->ledger.at[i], is_complete);
    }
    if (p->spool.path != NULL) {
        new_file_close(&p->spool);
    }

    /* This removes the directory only if it is empty, so a complete result stays. */
    if (p->spool_path[0] != '\0') {
        rmdir(p->request->work);
    }
    ledger_free(&p->ledger);
    buffer_free(&p->chunk);
}

/* ---- one database ---- */

struct piece_writer {
    struct new_file *file;
    uint64_t size;
    progress_fn progress;
};

static int write_piece(void *ctx, uint64_t offset, const struct buffer *pages, struct err *e)
{
    const struct piece_writer *w = ctx;

    if (offset != 0) {
        w->progress("restoring a large database", offset, w->size);
    }
    return pages != NULL ? new_file_write(w->file, pages->data, pages->len, offset, e) : e->code;
}

/* Writes the snapshot's pages of a database to its new file, if the snapshot has any. */
static int write_copy(struct replay *p, const struct account *a, struct new_file *file, struct err *e)
{
    const struct copy *copy = manifest_find(p->snapshot, a->id);
    struct backlog *b = a->data;
    int rv;

    if (copy == NULL || copy->n_pages == 0) {
        return DUST_OK;
    }
    b->page_size = copy->page_size;
    b->n_pages = copy->n_pages;
    rv = pieces_read(p->archive, copy, write_piece,
        &(struct piece_writer){file, (uint64_t)copy->n_pages * copy->page_size, p->request->progress}, e);

    /* The restore can then try again from an older snapshot. */
    p->is_snapshot_damaged = is_damage(rv);
    if (is_damage(rv) && a->name[0] != '\0') {
        err_add(e, " (it holds pages of %s)", a->name);
    }
    return rv;
}

static int read_chunk(struct replay *p, const uint64_t place[2], struct entry *chunk, struct err *e)
{
    if (!buffer_reserve(&p->chunk, place[1])) {
        return out_of_memory(e);
    }
    errno = EIO;
    if (pread(p->spool.fd, p->chunk.data, place[1], (off_t)place[0]) != (ssize_t)place[1]) {
        return err_sys(e, errno, "cannot read %s", p->spool_path);
    }
    return entry_decode(p->chunk.data, place[1], chunk, e);
}

/* Takes the page size from the first chunk, for a database that has no copy in the snapshot. */
static int learn_page_size(struct replay *p, struct backlog *b, struct err *e)
{
    struct entry chunk = {.page_size = 0};
    int rv;

    if (b->page_size != 0) {
        return DUST_OK;
    }
    if (b->committed == 0) {
        return err_set(e, DUST_CORRUPT, "the archive has no pages for one of its databases");
    }
    rv = read_chunk(p, b->chunks.at, &chunk, e);
    if (rv != DUST_OK) {
        return rv;
    }
    b->page_size = chunk.page_size;
    return DUST_OK;
}

/* Reads the chunks of the committed transactions from the spool, checks them, and applies them to the image. */
static int apply_committed_chunks(struct replay *p, const struct backlog *b, struct image *image, struct err *e)
{
    struct entry_check check = {.begun = false};
    struct entry chunk = {.page_size = 0};

    for (size_t i = 0; i < b->committed; i += 2) {
        int rv = read_chunk(p, b->chunks.at + i, &chunk, e);

        if (rv != DUST_OK) {
            return rv;
        }
        rv = walk_check_chunk(&check, &chunk, e);
        if (rv != DUST_OK) {
            return rv;
        }
        rv = image_apply(image, &chunk, e);
        if (rv != DUST_OK) {
            return rv;
        }
    }
    return image_finish(image, e);
}

static void drop_committed_chunks(struct backlog *b)
{
    if (b->committed == 0) {
        return;
    }
    assert(b->committed <= b->chunks.n);
    b->chunks.n -= b->committed;
    memmove(b->chunks.at, b->chunks.at + b->committed, b->chunks.n * sizeof *b->chunks.at);
    b->committed = 0;
}

/* Applies a database's committed transactions to its open file, and removes them from its backlog. */
static int apply_backlog(struct replay *p, struct backlog *b, struct new_file *file, struct err *e)
{
    struct image image = {.file = NULL};
    int rv = learn_page_size(p, b, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = image_init(&image, file, b->page_size, b->n_pages, e);
    if (rv == DUST_OK) {
        rv = apply_committed_chunks(p, b, &image, e);
    }
    b->n_pages = image.n_pages;
    image_free(&image);
    drop_committed_chunks(b);
    return rv;
}

/* Brings the file of a database with content up to date, and first creates it from the snapshot if need be. With
 * `is_last` the file is completed and flushed. */
static int catch_up(struct replay *p, struct account *a, bool is_last, struct err *e)
{
    struct backlog *b = backlog_of(a);
    char path[PATH_MAX];
    struct new_file file = {.path = path_of(p, a, path)};
    bool is_new;
    int rv;

    if (b == NULL) {
        return out_of_memory(e);
    }
    is_new = !b->has_file;
    file.fd = open(path, O_RDWR | O_CLOEXEC | O_NOFOLLOW | (is_new ? O_CREAT | O_EXCL : 0), p->request->mode);
    if (file.fd < 0) {
        return err_sys(e, errno, "cannot write %s", path);
    }
    b->has_file = true;
    rv = is_new ? write_copy(p, a, &file, e) : DUST_OK;
    if (rv == DUST_OK) {
        rv = apply_backlog(p, b, &file, e);
    }
    if (rv == DUST_OK && is_last) {
        rv = image_make_plain(&file, e);
    }
    if (rv == DUST_OK && is_last && fsync(file.fd) != 0) {
        rv = err_sys(e, errno, "cannot write %s", path);
    }
    close(file.fd);
    return rv;
}

/* ---- the log ---- */

/* Applies the committed transactions of every database, so that the spool can be used again. */
static int empty_spool(struct replay *p, struct err *e)
{
    bool is_needed = false;
    int rv = DUST_OK;

    for (struct account *a = p->ledger.at; rv == DUST_OK && a < p->ledger.at + p->ledger.n; a++) {
        struct backlog *b = a->data;

        /* If the database has no open transaction, its uncommitted chunks have been given up. */
        if (b != NULL && vid_none(&a->stream.id)) {
            b->chunks.n = b->committed;
        }
        rv = b != NULL && b->committed != 0 ? catch_up(p, a, false, e) : DUST_OK;
        is_needed = is_needed || (b != NULL && b->chunks.n != 0);
    }

    /* The spool begins again only if no open transaction has chunks in it. */
    p->applied_bytes = p->spool_bytes = is_needed ? p->spool_bytes : 0;
    return rv;
}

/* Appends a chunk to the spool and to its database's backlog. The last chunk commits the ones before it. */
static int spool_chunk(struct replay *p, struct account *a, const struct step *step, struct err *e)
{
    struct backlog *b = backlog_of(a);
    uint64_t offset = p->spool_bytes;

    if (b == NULL) {
        return out_of_memory(e);
    }
    if (step->entry.part == 0) { /* whatever came before it and is not whole has been given up */
        b->chunks.n = b->committed;
    }
    if (!numbers_add(&b->chunks, offset) || !numbers_add(&b->chunks, step->record.len)) {
        return out_of_memory(e);
    }
    b->committed = step->entry.last ? b->chunks.n : b->committed;
    p->spool_bytes += step->record.len;
    return new_file_write(&p->spool, step->record.entry, step->record.len, offset, e);
}

/* Follows one record of the log, and spools it if it is a chunk of a database that is being restored. */
int replay_step(struct replay *p, const struct step *step, struct err *e)
{
    struct account *a;
    enum effect effect;
    int rv = ledger_follow(&p->ledger, step, &effect, &a, e);

    if (rv != DUST_OK || effect == EFFECT_NONE || effect == EFFECT_CREATE || effect == EFFECT_RENAME) {
        return rv;
    }

    /* This also handles a drop, since a dropped database is never wanted. */
    if (!is_wanted(p, a)) {
        forget(p, a, false);
        return DUST_OK;
    }
    rv = spool_chunk(p, a, step, e);
    return rv == DUST_OK && p->spool_bytes - p->applied_bytes >= SPOOL_BYTES ? empty_spool(p, e) : rv;
}

/* ---- the result ---- */

bool replay_find_renamed(const struct replay *p, uint64_t *id)
{
    const char *name = p->only_id == NULL ? only_name(p) : NULL;

    for (const struct account *a = p->ledger.at; name != NULL && a < p->ledger.at + p->ledger.n; a++) {
        if (a->renamed_at != 0 && a->dropped_at == 0 && a->has_content && strcmp(a->name, name) == 0) {
            *id = a->id;
            return true;
        }
    }
    return false;
}

/* Explains why there is no database of this name at the point: it was renamed or dropped, or it is unknown. */
static int no_such_database(const struct replay *p, const char *name, struct err *e)
{
    const struct account *renamed = NULL;
    uint64_t dropped_at = 0;

    if (p->request->database_id != NULL || name == NULL) {
        return err_set(e, DUST_VOID, "the database does not exist at that point");
    }
    for (const struct account *a = p->ledger.at; a < p->ledger.at + p->ledger.n; a++) {
        dropped_at = a->has_content && strcmp(a->name, name) == 0 ? a->dropped_at : dropped_at;
        renamed = a->renamed_at != 0 && strcmp(a->old_name, name) == 0 ? a : renamed;
    }

    /* A name can be used several times, so report the later of the two events. */
    if (renamed != NULL && renamed->renamed_at > dropped_at) {
        return err_set(e, DUST_REFUSED,
            "%.200s was renamed to %.200s at index %" PRIu64 ". Give that name, or use --index %" PRIu64, name,
            renamed->name, renamed->renamed_at, renamed->renamed_at - 1);
    }
    if (dropped_at != 0) {
        return err_set(e, DUST_REFUSED,
            "%.200s was dropped at index %" PRIu64 ". To restore it as it was just before, use --index %" PRIu64, name,
            dropped_at, dropped_at - 1);
    }
    return err_set(e, DUST_REFUSED,
        "there is no database named %.200s at that point. `dust history` and `dust verify` show the names. If it was "
        "dropped, add --before 'drop database'",
        name);
}

static int add_to_result(const struct account *a, struct restored *out, struct err *e)
{
    struct restored_file *file = &out->files[out->n++];

    file->id = a->id;
    file->head = a->head;
    memcpy(file->name, a->name, sizeof file->name);
    return a->name[0] != '\0' ? DUST_OK : err_set(e, DUST_CORRUPT, "the archive does not name its first database");
}

static int check_all_found(const struct replay *p, const struct restored *found, struct err *e)
{
    const struct selection *names = p->request->databases;

    for (unsigned i = 0; i < names->n; i++) {
        size_t place = 0;

        while (place < found->n && strcmp(found->files[place].name, names->items[i]) != 0) {
            place++;
        }
        if (place == found->n) {
            return no_such_database(p, names->items[i], e);
        }
    }
    return DUST_OK;
}

static bool has_several_names(const struct replay *p)
{
    const struct selection *names = p->request->databases;

    return names != NULL && names->n > 1;
}

static bool belongs_in_result(const struct replay *p, const struct account *a)
{
    if (!is_wanted(p, a) || !a->has_content) {
        return false;
    }
    if (has_several_names(p)) {
        return selection_has(p->request->databases, a->name);
    }
    return true;
}

/* Completes the database's file and adds it to `found`, or deletes it if it is not wanted. */
static int finish_database(struct replay *p, struct account *a, struct restored *found, struct err *e)
{
    int rv;

    if (!belongs_in_result(p, a)) {
        forget(p, a, false);
        return DUST_OK;
    }
    rv = catch_up(p, a, true, e);
    if (rv != DUST_OK) {
        return rv;
    }
    return add_to_result(a, found, e);
}

/* Completes the files of the wanted databases, checks that none is missing, and flushes their directory. */
static int finish_databases(struct replay *p, struct restored *found, struct err *e)
{
    int rv;

    for (size_t i = 0; i < p->ledger.n; i++) {
        p->request->progress("restoring the databases", i, p->ledger.n);
        rv = finish_database(p, &p->ledger.at[i], found, e);
        if (rv != DUST_OK) {
            return rv;
        }
    }
    if (has_several_names(p)) {
        rv = check_all_found(p, found, e);
        if (rv != DUST_OK) {
            return rv;
        }
    }
    if (found->n == 0) {
        return no_such_database(p, only_name(p), e);
    }
    return flush_directory_of(p->spool_path, e);
}

/* Completes the file of each restored database, and returns the list of them. */
int replay_finish(struct replay *p, struct restored *out, struct err *e)
{
    struct restored found = {.cluster = p->ledger.cluster};
    int rv;

    found.files = calloc(p->ledger.n, sizeof *found.files);
    if (found.files == NULL) {
        return out_of_memory(e);
    }
    rv = finish_databases(p, &found, e);
    if (rv != DUST_OK) {
        free(found.files);
        return rv;
    }
    *out = found;
    return DUST_OK;
}
