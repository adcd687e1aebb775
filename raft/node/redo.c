#include "raft/node/redo.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "raft/storage/envelope.h"
#include "vfs/format/entry.h"
#include "vfs/util/fd.h"

#define CANNOT_WRITE "cannot apply the log to the copy"

/* False: this entry of the log is no part of a transaction of that database. */
static bool read_part(const struct raft_entry *entry, uint64_t database, struct entry *out)
{
    struct envelope v;

    return entry->type == RAFT_COMMAND && envelope_read(entry->buf.base, entry->buf.len, &v, NULL) == DUST_OK &&
           v.kind == ENVELOPE_CHUNK && v.database == database && entry_decode(v.body, v.len, out, NULL) == DUST_OK;
}

/* Marks the parts of the transactions that lead to the newest version. Going back by their parents passes over the aborted ones. */
static void mark_committed(const struct listing *database, const struct raft_entry *entries, size_t n, bool *marks)
{
    struct vid wanted = database->head;
    bool has_last_part = false;

    for (size_t i = n; i-- > 0;) {
        struct entry part;

        if (!read_part(&entries[i], database->id, &part) || !vid_equal(&part.id, &wanted)) {
            continue;
        }
        has_last_part = has_last_part || part.last;
        marks[i] = has_last_part;
        if (has_last_part && part.part == 0) {
            wanted = part.parent;
            has_last_part = false;
        }
    }
}

static int apply_record(int fd, const struct entry_record *record, uint32_t page_size, uint8_t *page, struct err *e)
{
    off_t offset = (off_t)(record->pgno - 1) * page_size;

    /* A page beyond the end counts as zeros. */
    memset(page, 0, page_size);
    if (pread(fd, page, page_size, offset) < 0) {
        return err_sys(e, errno, CANNOT_WRITE);
    }
    if (entry_record_apply(record, page_size, page) != DUST_OK) {
        return err_set(e, DUST_CORRUPT, CANNOT_WRITE ": a transaction has another page size");
    }
    return fd_write_all(fd, page, page_size, offset) ? DUST_OK : err_sys(e, errno, CANNOT_WRITE);
}

static int apply_part(int fd, const struct entry *part, uint8_t *page, struct err *e)
{
    struct entry_record record;
    int rv = DUST_OK;

    for (bool more = entry_first(part, &record); more && rv == DUST_OK; more = entry_next(part, &record)) {
        rv = apply_record(fd, &record, part->page_size, page, e);
    }
    return rv;
}

int redo_onto_copy(int fd, const struct listing *database, const struct raft_entry *entries, size_t n, struct err *e)
{
    bool *marks = calloc(n + 1, sizeof *marks);
    uint8_t *page = malloc(ENTRY_PAGE_SIZE_MAX);
    int rv = DUST_OK;

    if (marks == NULL || page == NULL) {
        free(marks);
        free(page);
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    mark_committed(database, entries, n, marks);
    for (size_t i = 0; i < n && rv == DUST_OK; i++) {
        struct entry part;

        if (marks[i] && read_part(&entries[i], database->id, &part)) {
            rv = apply_part(fd, &part, page, e);
        }
    }
    free(marks);
    free(page);

    /* The file is cut only now, because the copy may have pages that an earlier version lacks. */
    if (rv == DUST_OK && (ftruncate(fd, (off_t)database->n_pages * database->page_size) != 0 || fsync(fd) != 0)) {
        rv = err_sys(e, errno, CANNOT_WRITE);
    }
    return rv;
}
