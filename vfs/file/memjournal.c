/* A rollback journal in memory: the file methods that SQLite's pager calls on it.
 *
 * The content is a row of chunks of CHUNK bytes, found through an array of pointers; the first few pointers
 * are inside the file itself, so that a small transaction costs one allocation. Invariant: chunks 0 to
 * n_chunks - 1 exist and hold at least `size` bytes; what lies behind `size` in them is undefined, and zeroed
 * when the file grows over it.
 *
 * The first HEAP_CHUNKS are on the heap, and the others in scratch files, which are freed all at once. A forked
 * child does not have those. Its reads and writes fail, so SQLite drops its cache instead of playing the journal back.
 * The same happens if a commit fails after it has discarded the scratch files to make room for the log.
 *
 * Nobody else can see the file, so locks and syncs succeed and do nothing. One thread at a time, which SQLite
 * sees to. */
#include "vfs/file/memjournal.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "vfs/paths/data_dir.h"
#include "vfs/util/idle_methods.h"
#include "vfs/util/scratch.h"

#define CHUNK ((size_t)16 << 10)
#define N_FEW 4
#define HEAP_CHUNKS (SCRATCH_AFTER_BYTES / CHUNK + 1)

struct memjournal {
    sqlite3_file file; /* first: SQLite knows us by it */
    sqlite3_int64 size;
    size_t n_chunks;
    size_t room;         /* pointers that fit into `many`, 0 while it is NULL */
    uint8_t **many;      /* the chunks, once they are more than N_FEW */
    uint8_t *few[N_FEW]; /* the chunks until then */
    struct scratch scratch;
    bool is_discarded; /* there are no chunks for `size`, until SQLite ends the journal or begins another */
    const char *name;
    memjournal_full_fn full;
};

static struct memjournal *journal_of(sqlite3_file *f)
{
    return (struct memjournal *)f;
}

static uint8_t **chunks(struct memjournal *j)
{
    return j->many != NULL ? j->many : j->few;
}

static bool make_pointers(struct memjournal *j, size_t n)
{
    size_t room = j->room == 0 ? 64 : j->room;
    uint8_t **many;

    if (n <= (j->many != NULL ? j->room : N_FEW)) {
        return true;
    }
    while (room < n) {
        room *= 2;
    }
    many = realloc(j->many, room * sizeof *many);
    if (many == NULL) {
        return false;
    }
    if (j->many == NULL) {
        memcpy(many, j->few, sizeof j->few);
    }
    j->many = many;
    j->room = room;
    return true;
}

static int take_scratch_chunk(struct memjournal *j, void **chunk)
{
    char dir[PATH_SIZE];
    struct err e;
    int rv;

    snprintf(dir, sizeof dir, "%.*s" DATA_SUFFIX, (int)(strlen(j->name) - strlen("-journal")), j->name);
    rv = scratch_take(&j->scratch, dir, CHUNK, chunk, &e);
    if (rv == DUST_FULL) {
        j->full(j->name, &e);
        return SQLITE_FULL;
    }
    return rv == DUST_OK ? SQLITE_OK : SQLITE_IOERR_NOMEM;
}

/* Make sure that there are chunks for `size` bytes. What was made before a failure stays, to no harm. */
static int reserve(struct memjournal *j, sqlite3_int64 size)
{
    size_t n = ((size_t)size + CHUNK - 1) / CHUNK;

    if (n <= j->n_chunks) {
        return SQLITE_OK;
    }
    if (!make_pointers(j, n)) {
        return SQLITE_IOERR_NOMEM;
    }
    while (j->n_chunks < n) {
        void *chunk;

        if (j->n_chunks >= HEAP_CHUNKS) {
            int rc = take_scratch_chunk(j, &chunk);

            if (rc != SQLITE_OK) {
                return rc;
            }
        } else if ((chunk = malloc(CHUNK)) == NULL) {
            return SQLITE_IOERR_NOMEM;
        }
        chunks(j)[j->n_chunks++] = chunk;
    }
    return SQLITE_OK;
}

static void release(struct memjournal *j, size_t keep)
{
    if (keep > HEAP_CHUNKS) {
        return;
    }
    scratch_free(&j->scratch);
    j->n_chunks = j->n_chunks < HEAP_CHUNKS ? j->n_chunks : HEAP_CHUNKS;
    while (j->n_chunks > keep) {
        free(chunks(j)[--j->n_chunks]);
    }
}

/* The bytes at `offset` that lie in one chunk, at most n; *here is their number. */
static uint8_t *piece(struct memjournal *j, sqlite3_int64 offset, size_t n, size_t *here)
{
    size_t at = (size_t)offset % CHUNK;

    *here = n < CHUNK - at ? n : CHUNK - at;
    return chunks(j)[(size_t)offset / CHUNK] + at;
}

/* Make the file larger, with zeros. There are chunks for it. */
static void grow(struct memjournal *j, sqlite3_int64 size)
{
    while (j->size < size) {
        size_t here;
        uint8_t *p = piece(j, j->size, (size_t)(size - j->size), &here);

        memset(p, 0, here);
        j->size += (sqlite3_int64)here;
    }
}

static void restart(struct memjournal *j)
{
    j->is_discarded = false;
    j->size = 0;
}

static bool is_lost(const struct memjournal *j)
{
    return j->is_discarded || scratch_is_lost(&j->scratch);
}

static int j_close(sqlite3_file *f)
{
    struct memjournal *j = journal_of(f);

    release(j, 0);
    free(j->many);
    j->many = NULL;
    j->room = 0;
    j->size = 0;
    return SQLITE_OK;
}

static int j_read(sqlite3_file *f, void *buf, int n, sqlite3_int64 offset)
{
    struct memjournal *j = journal_of(f);
    uint8_t *out = buf;
    size_t left, want = n > 0 ? (size_t)n : 0;

    if (n < 0 || offset < 0 || is_lost(j)) {
        return SQLITE_IOERR_READ;
    }
    left = offset >= j->size ? 0 : (size_t)(j->size - offset);
    left = left < want ? left : want;
    memset(out + left, 0, want - left);
    for (size_t done = 0; done < left;) {
        size_t here;
        const uint8_t *p = piece(j, offset + (sqlite3_int64)done, left - done, &here);

        memcpy(out + done, p, here);
        done += here;
    }
    return left == want ? SQLITE_OK : SQLITE_IOERR_SHORT_READ;
}

static int j_write(sqlite3_file *f, const void *buf, int n, sqlite3_int64 offset)
{
    struct memjournal *j = journal_of(f);
    const uint8_t *in = buf;
    int rc;

    if (j->is_discarded && offset == 0) { /* as with journal_mode=PERSIST */
        restart(j);
    }
    if (n < 0 || offset < 0 || is_lost(j)) {
        return SQLITE_IOERR_WRITE;
    }
    if (offset > MEMJOURNAL_MAX - n) {
        return SQLITE_FULL;
    }
    rc = reserve(j, offset + n);
    if (rc != SQLITE_OK) {
        return rc;
    }
    if (n > 0) {
        grow(j, offset);
    }
    for (size_t done = 0; done < (size_t)n;) {
        size_t here;
        uint8_t *p = piece(j, offset + (sqlite3_int64)done, (size_t)n - done, &here);

        memcpy(p, in + done, here);
        done += here;
    }
    if (n > 0 && offset + n > j->size) {
        j->size = offset + n;
    }
    return SQLITE_OK;
}

static int j_truncate(sqlite3_file *f, sqlite3_int64 size)
{
    struct memjournal *j = journal_of(f);
    int rc;

    if (j->is_discarded && size == 0) {
        restart(j);
    }
    if (size < 0 || j->is_discarded || (size > j->size && is_lost(j))) {
        return SQLITE_IOERR_TRUNCATE;
    }
    if (size > MEMJOURNAL_MAX) {
        return SQLITE_FULL;
    }
    if (size > j->size) {
        rc = reserve(j, size);
        if (rc == SQLITE_OK) {
            grow(j, size);
        }
        return rc;
    }
    j->size = size;
    release(j, size == 0 ? 1 : ((size_t)size + CHUNK - 1) / CHUNK);
    return SQLITE_OK;
}

static int j_file_size(sqlite3_file *f, sqlite3_int64 *size)
{
    *size = journal_of(f)->size;
    return SQLITE_OK;
}

int memjournal_size(void)
{
    return (int)sizeof(struct memjournal);
}

void memjournal_discard(sqlite3_file *f)
{
    struct memjournal *j = journal_of(f);

    if (f != NULL && f->pMethods->xRead == j_read && j->n_chunks > HEAP_CHUNKS) {
        release(j, 1);
        j->is_discarded = true;
    }
}

int memjournal_open(sqlite3_file *f, const char *name, memjournal_full_fn full)
{
    static const struct sqlite3_io_methods methods = {
        .iVersion = 1,
        .xClose = j_close,
        .xRead = j_read,
        .xWrite = j_write,
        .xTruncate = j_truncate,
        .xSync = idle_succeed,
        .xFileSize = j_file_size,
        .xLock = idle_succeed,
        .xUnlock = idle_succeed,
        .xCheckReservedLock = idle_check_reserved_lock,
        .xFileControl = idle_file_control,
        .xSectorSize = idle_sector_size,
        .xDeviceCharacteristics = idle_device_characteristics,
    };

    memset(f, 0, sizeof(struct memjournal));
    f->pMethods = &methods;
    journal_of(f)->name = name;
    journal_of(f)->full = full;
    return SQLITE_OK;
}
