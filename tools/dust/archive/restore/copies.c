/* The databases are restored once, to the point before the first transaction that is asked about. After that the work for
 * a transaction is in proportion to what it wrote: the pages that it replaces are set aside in a second file, so that the
 * counter can read both versions.
 *
 * Invariants
 *   - A transaction is applied only to its parent. A copy that is at another version is restored again. If that does not
 *     help, the cluster has rejected the transaction, and it counts as no change.
 *   - Files are open only during a call, so the number of databases is not limited.
 *
 * Failure cases: after an error only copies_clear may follow. */
#include "tools/dust/archive/restore/copies.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/archive/restore/readers.h"
#include "tools/dust/archive/util/new_file.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/fd.h"

/* The data of an account. */
struct kept {
    struct numbers sizes; /* of the chunks in its spool file */
    uint64_t spooled;     /* their sum */
    void *state;          /* the counter's */
};

/* One transaction that is being applied. */
struct change {
    struct new_file current, replaced; /* the second has each old page at its own offset */
    uint64_t old_size;
    uint32_t page_size;
    struct numbers pages;
    uint8_t *is_written; /* a bit for each page of the old version */
};

/* ---- files ---- */

static const char *path_of(const struct copies *c, const char *kind, uint64_t id, char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, "%s/%s-%" PRIu64, c->request->table->dir, kind, id);
    return out;
}

static int open_file(struct new_file *f, const char *path, struct err *e)
{
    f->path = path;
    f->fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    return f->fd >= 0 ? DUST_OK : err_sys(e, errno, "cannot write %s", path);
}

/* ---- the accounts ---- */

/* Finds or opens the account of a database. A database that is not known yet is taken to be new, and so empty. NULL:
 * out of memory. */
static struct account *account_of(struct copies *c, uint64_t id)
{
    struct account *a = ledger_find(&c->all, id);

    if (a != NULL) {
        return a;
    }
    a = ledger_open_account(&c->all, id);
    if (a == NULL) {
        return NULL;
    }
    if (id != 0) {
        a->head = chain_seed(&c->archive->generation.cluster, id);
    }
    a->data = calloc(1, sizeof(struct kept));
    return a->data != NULL ? a : NULL;
}

static void empty_copy(const struct copies *c, struct account *a)
{
    struct kept *k = a->data;
    char path[PATH_MAX];

    if (k != NULL && k->state != NULL) {
        c->request->table->free_state(k->state);
        k->state = NULL;
    }
    unlink(path_of(c, "copy", a->id, path));
    a->head = (struct vid){{0}};
}

void copies_drop(struct copies *c, uint64_t database)
{
    struct account *a = ledger_find(&c->all, database);

    if (a != NULL) {
        empty_copy(c, a);
    }
}

void copies_clear(struct copies *c)
{
    for (size_t i = 0; i < c->all.n; i++) {
        struct kept *k = c->all.at[i].data;

        empty_copy(c, &c->all.at[i]);
        if (k != NULL) {
            numbers_free(&k->sizes);
        }
        free(k);
    }
    ledger_free(&c->all);
    buffer_free(&c->chunk);
    c->has_restored = false;
}

/* ---- restoring ---- */

/* Makes a restored file the copy of a database, at the version `head`. */
static int adopt(struct copies *c, const char *file, uint64_t id, const struct vid *head, struct err *e)
{
    struct account *a = account_of(c, id);
    char path[PATH_MAX];

    if (a == NULL) {
        return out_of_memory(e);
    }
    empty_copy(c, a);
    a->head = *head;
    return rename(file, path_of(c, "copy", id, path)) == 0 ? DUST_OK : err_sys(e, errno, "cannot create %s", path);
}

static bool is_no_store(void *unused, uint64_t id, const char *name, bool is_dropped)
{
    (void)unused;
    (void)id;
    (void)is_dropped;
    return !is_file_store(name);
}

/* Restores copies at the index before the chunk `last`. The first time it takes all databases together, unless only
 * some are wanted, because each restore has to read the log of them all. */
static int restore_before(struct copies *c, const struct step *last, struct err *e)
{
    char single[PATH_MAX], work[PATH_MAX], file[PATH_MAX + 32];
    bool is_alone = c->has_restored || c->request->end.databases != NULL || c->request->table->look != NULL;
    struct restore_request r = {.from = c->request->end.from,
        .wanted = WANTED_INDEX,
        .value = last->record.index - 1,
        .generation = c->archive->generation.number,
        .mode = 0600,
        .say = say_nothing,
        .warn = c->request->warn,
        .progress = show_nothing,
        .path = path_of(c, "restored", 0, single),
        .work = path_of(c, "work", 0, work),
        .database_id = is_alone ? &last->database : NULL,
        .accepts = is_no_store,
        .downloads = c->request->end.downloads};
    struct restored restored;
    int rv = restore_run(&r, &restored, e);

    /* DUST_VOID says that the database does not exist yet at that index, so there is nothing to copy. */
    if (rv != DUST_OK) {
        return rv == DUST_VOID ? DUST_OK : rv;
    }
    c->has_restored = true;

    /* A log that is not shared gives a single file, and no work directory. */
    if (restored.n == 0) {
        return adopt(c, single, 0, &last->entry.parent, e);
    }
    for (size_t i = 0; rv == DUST_OK && i < restored.n; i++) {
        snprintf(file, sizeof file, "%s/%" PRIu64, work, restored.files[i].id);
        rv = adopt(c, file, restored.files[i].id, &restored.files[i].head, e);
    }
    free(restored.files);
    rmdir(work);
    return rv;
}

/* ---- one transaction ---- */

static bool is_replaced(const struct change *t, uint64_t page)
{
    return page * t->page_size < t->old_size && (t->is_written[page / 8] >> page % 8 & 1) != 0;
}

static int read_new(void *user, uint64_t offset, void *out, size_t len, struct err *e)
{
    const struct change *t = user;

    return new_file_read(&t->current, offset, out, len, e);
}

/* Reads the version before the transaction: the pages that it has replaced from the second file, and the others from
 * the copy. */
static int read_old(void *user, uint64_t offset, void *out, size_t len, struct err *e)
{
    const struct change *t = user;
    int rv = DUST_OK;

    for (size_t done = 0, n; rv == DUST_OK && done < len; done += n) {
        uint64_t at = offset + done;

        n = t->page_size - at % t->page_size < len - done ? t->page_size - at % t->page_size : len - done;
        rv = new_file_read(
            is_replaced(t, at / t->page_size) ? &t->replaced : &t->current, at, (uint8_t *)out + done, n, e);
    }
    return rv;
}

/* Applies the change to one page of the copy. */
static int apply_record(struct change *t, const struct entry_record *r, struct err *e)
{
    uint64_t number = r->pgno - 1, offset = number * t->page_size;
    uint8_t page[ENTRY_PAGE_SIZE_MAX];
    int rv = new_file_read(&t->current, offset, page, t->page_size, e);

    /* Set the old page aside when it is first changed, for read_old. */
    if (rv == DUST_OK && offset < t->old_size && !is_replaced(t, number)) {
        t->is_written[number / 8] |= (uint8_t)(1u << number % 8);
        rv = new_file_write(&t->replaced, page, t->page_size, offset, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    if (entry_record_apply(r, t->page_size, page) != DUST_OK) {
        return err_set(e, DUST_CORRUPT, "the change to page %u is malformed", r->pgno);
    }
    if (!numbers_add(&t->pages, number)) {
        return out_of_memory(e);
    }
    return new_file_write(&t->current, page, t->page_size, offset, e);
}

static int apply_chunk(struct change *t, const struct entry *chunk, struct err *e)
{
    struct entry_record r;
    int rv = DUST_OK;

    if (chunk->page_size != t->page_size) {
        return err_set(e, DUST_CORRUPT, "the chunks of a transaction have pages of different sizes");
    }
    for (bool more = entry_first(chunk, &r); more && rv == DUST_OK; more = entry_next(chunk, &r)) {
        rv = apply_record(t, &r, e);
    }
    return rv;
}

static int apply_spooled(
    struct copies *c, const struct new_file *spool, uint64_t offset, size_t len, struct change *t, struct err *e)
{
    struct entry chunk;
    int rv;

    if (!buffer_reserve(&c->chunk, len)) {
        return out_of_memory(e);
    }
    rv = new_file_read(spool, offset, c->chunk.data, len, e);
    if (rv == DUST_OK) {
        rv = entry_decode(c->chunk.data, len, &chunk, e);
    }
    return rv == DUST_OK ? apply_chunk(t, &chunk, e) : rv;
}

/* Applies the chunks that copies_keep has put into the spool file, and deletes that file. */
static int apply_kept(struct copies *c, const struct account *a, struct change *t, struct err *e)
{
    const struct kept *k = a->data;
    char path[PATH_MAX];
    struct new_file spool;
    uint64_t offset = 0;
    int rv = open_file(&spool, path_of(c, "spool", a->id, path), e);

    for (size_t i = 0; rv == DUST_OK && i < k->sizes.n; offset += k->sizes.at[i++]) {
        rv = apply_spooled(c, &spool, offset, k->sizes.at[i], t, e);
    }
    fd_close(spool.fd);
    unlink(path);
    return rv;
}

/* Applies a whole transaction to the open copy, and lets the counter compare the two versions. */
static int apply_and_count(struct copies *c, const struct account *a, struct change *t, const struct entry *last,
    struct table_change *out, struct err *e)
{
    const struct table_counter *counter = c->request->table;
    uint64_t new_size = (uint64_t)last->n_pages_after * last->page_size;
    struct kept *k = a->data;
    struct version_pair pair;
    struct stat st;
    int rv;

    // NOLINTNEXTLINE(clang-analyzer-unix.StdCLibraryFunctions): err_sys() never returns DUST_OK, so the file is open
    if (fstat(t->current.fd, &st) != 0) {
        return err_sys(e, errno, "cannot read %s", t->current.path);
    }
    t->old_size = (uint64_t)st.st_size;
    t->is_written = calloc(t->old_size / t->page_size / 8 + 1, 1);
    if (t->is_written == NULL) {
        return out_of_memory(e);
    }
    rv = last->part != 0 ? apply_kept(c, a, t, e) : DUST_OK;
    if (rv == DUST_OK) {
        rv = apply_chunk(t, last, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    pair = (struct version_pair){
        &k->state, t->old_size, new_size, read_old, read_new, t, t->pages.at, t->pages.n, t->page_size};
    rv = counter->count != NULL ? counter->count(counter->user, &pair, out, e) : DUST_OK;

    /* Pages that are cut off stay until now, because the counter reads them as part of the old version. */
    if (rv == DUST_OK && new_size != t->old_size && ftruncate(t->current.fd, (off_t)new_size) != 0) {
        return err_sys(e, errno, "cannot write %s", t->current.path);
    }
    return rv;
}

/* Moves a database's copy on by the transaction whose last chunk is `last`, and counts its changes. */
static int advance(
    struct copies *c, struct account *a, const struct entry *last, struct table_change *out, struct err *e)
{
    struct change t = {.replaced = {.fd = -1}, .page_size = last->page_size};
    char current[PATH_MAX], replaced[PATH_MAX];
    int rv = open_file(&t.current, path_of(c, "copy", a->id, current), e);

    assert(vid_equal(&a->head, &last->parent));
    if (rv == DUST_OK) {
        rv = open_file(&t.replaced, path_of(c, "replaced", 0, replaced), e);
    }
    if (rv == DUST_OK) {
        rv = apply_and_count(c, a, &t, last, out, e);
    }
    a->head = last->id;
    fd_close(t.current.fd);
    fd_close(t.replaced.fd);
    numbers_free(&t.pages);
    free(t.is_written);
    return rv;
}

/* Appends a chunk to its database's spool file, where it waits for the transaction's last chunk. */
int copies_keep(struct copies *c, const struct step *step, struct err *e)
{
    struct account *a = account_of(c, step->database);
    struct kept *k = a != NULL ? a->data : NULL;
    char path[PATH_MAX];
    struct new_file spool;
    int rv;

    /* A first chunk discards what is left of a transaction that never committed. */
    if (k != NULL && step->entry.part == 0) {
        k->spooled = k->sizes.n = 0;
    }
    if (k == NULL || !numbers_add(&k->sizes, step->record.len)) {
        return out_of_memory(e);
    }
    rv = open_file(&spool, path_of(c, "spool", a->id, path), e);
    if (rv == DUST_OK) {
        rv = new_file_write(&spool, step->record.entry, step->record.len, k->spooled, e);
    }
    k->spooled += step->record.len;
    fd_close(spool.fd);
    return rv;
}

/* Does the same as advance for a store of files, and shows the copy to the counter before and after. */
static int advance_and_show(
    struct copies *c, struct account *a, const struct entry *last, struct store_version pair[2], struct err *e)
{
    const struct table_counter *counter = c->request->table;
    char path[PATH_MAX];
    int rv;

    pair[0].file = pair[1].file = path_of(c, "copy", a->id, path);
    rv = counter->look(counter->user, &pair[0], false, e);
    if (rv != DUST_OK) {
        return rv;
    }
    rv = advance(c, a, last, &(struct table_change){.inserts = 0}, e);
    if (rv != DUST_OK) {
        return rv;
    }
    return counter->look(counter->user, &pair[1], true, e);
}

/* Applies a complete transaction to its database's copy, and counts or shows what it has changed. */
int copies_commit(
    struct copies *c, const struct step *last, struct store_version pair[2], struct table_change *out, struct err *e)
{
    struct account *a = account_of(c, last->database);

    *out = (struct table_change){.inserts = 0};
    if (a == NULL) {
        return out_of_memory(e);
    }

    /* A copy that is new, or at another version, is first restored to the point before the transaction. */
    if (!vid_equal(&a->head, &last->entry.parent)) {
        int rv = restore_before(c, last, e);

        if (rv != DUST_OK) {
            return rv;
        }

        /* The restore may have opened other accounts, which moves this one. */
        a = ledger_find(&c->all, last->database);
    }

    /* If even a restored copy is not the parent, the cluster has rejected the transaction. */
    if (!vid_equal(&a->head, &last->entry.parent)) {
        return DUST_OK;
    }
    return pair != NULL ? advance_and_show(c, a, &last->entry, pair, e) : advance(c, a, &last->entry, out, e);
}
