#include "vfs/disk/unmark.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "vfs/disk/checkpoint.h"
#include "vfs/format/new_header.h"
#include "vfs/paths/own_fds.h"
#include "vfs/paths/ownership.h"

static void close_file(sqlite3_file *file)
{
    if (file != NULL && file->pMethods != NULL) {
        file->pMethods->xClose(file);
    }
    free(file);
}

/* Open the file and read its header. NULL: that is not possible with these flags. */
static sqlite3_file *open_file(sqlite3_vfs *base, const char *path, int flags, uint8_t header[HEADER_SIZE])
{
    sqlite3_file *file = calloc(1, (size_t)base->szOsFile);
    int got = 0;

    if (file != NULL && own_fds_open_file(base, path, file, flags | SQLITE_OPEN_MAIN_DB, &got) == SQLITE_OK &&
        (got & flags) != 0 && file->pMethods->xRead(file, header, HEADER_SIZE, 0) == SQLITE_OK) {
        return file;
    }
    close_file(file);
    return NULL;
}

static bool is_cut_short(const uint8_t header[HEADER_SIZE], uint64_t size)
{
    bool has_page_count = header_change_counter(header) == header_valid_for(header);

    return has_page_count && size < (uint64_t)header_n_pages(header) * header_page_size(header);
}

/* Tells from a file's size and header whether it is missing, empty, plain, marked or something else. */
struct file_facts unmark_inspect(sqlite3_vfs *base, const char *path)
{
    struct file_facts facts = {.kind = FILE_OTHER};
    uint8_t header[HEADER_SIZE];
    sqlite3_file *file;
    struct stat st;

    if (stat(path, &st) != 0) {
        facts.kind = errno == ENOENT ? FILE_MISSING : FILE_OTHER;
    } else if (S_ISREG(st.st_mode) && st.st_size == 0) {
        facts.kind = FILE_EMPTY;
    } else if (S_ISREG(st.st_mode) && (file = open_file(base, path, SQLITE_OPEN_READONLY, header)) != NULL) {
        enum mark mark = mark_read(header, &facts.id);

        facts.kind = mark == MARK_DUST                           ? FILE_MARKED
                     : mark == MARK_NONE && header_valid(header) ? FILE_PLAIN
                                                                 : FILE_OTHER;
        memcpy(facts.header, header, sizeof header);
        facts.alone = mark == MARK_DUST && mark_is_alone(header);
        facts.is_cut_short = facts.kind != FILE_OTHER && is_cut_short(header, (uint64_t)st.st_size);

        /* This changes only the local copy of the header, to ask whether it could be a placeholder. */
        mark_clear(header);
        facts.is_blank =
            facts.kind != FILE_OTHER && st.st_size == header_page_size(header) && header_make_placeholder(header);
        close_file(file);
    }
    return facts;
}

/* Removes the header marker from a file that has one. Unless `may_be_open`, it refuses a file that a member is
 * using. */
static int unmark(sqlite3_vfs *base, const char *path, bool may_be_open, struct err *e)
{
    struct fold_source src = {.marked = false};
    struct applock lock = {.fd = -1};
    uint8_t header[HEADER_SIZE];
    sqlite3_int64 size = 0;
    sqlite3_file *file;
    int rv = checkpoint_recover(base, path, e);

    if (rv != DUST_OK) {
        return rv;
    }

    /* The header is read only now, after any hot journal has been played back. */
    file = open_file(base, path, SQLITE_OPEN_READWRITE, header);
    if (file == NULL || file->pMethods->xFileSize(file, &size) != SQLITE_OK) {
        close_file(file);
        return err_set(e, DUST_REFUSED, "cannot open %s for writing: check its permissions", path);
    }
    src.lock = applock_open(&lock, base, path) ? &lock : NULL;
    if (!may_be_open && src.lock != NULL && applock_is_used(&lock)) {
        rv = err_set(e, DUST_BUSY, "%s is open as a member's database under another name: use that name", path);
    } else if (mark_read(header, NULL) == MARK_DUST) {
        src.page_size = header_page_size(header);
        src.n_pages_after = (uint32_t)(size / src.page_size);
        rv = checkpoint_marker(base, file, path, src, e);
    }
    applock_close(&lock);
    close_file(file);
    return rv;
}

int unmark_copy(sqlite3_vfs *base, const char *path, struct err *e)
{
    return unmark(base, path, false, e);
}

int unmark_former(sqlite3_vfs *base, const char *path, struct err *e)
{
    int loan = ownership_lend_write(path);
    int rv = unmark(base, path, true, e);

    ownership_end_loan(loan);
    applock_close_spares();
    return rv;
}

int unmark_empty(sqlite3_vfs *base, const char *path, struct err *e)
{
    sqlite3_file *file = calloc(1, (size_t)base->szOsFile);
    int got = 0;
    bool is_empty = file != NULL &&
                    own_fds_open_file(base, path, file, SQLITE_OPEN_READWRITE | SQLITE_OPEN_MAIN_DB, &got) == SQLITE_OK;

    is_empty = is_empty && file->pMethods->xTruncate(file, 0) == SQLITE_OK;
    is_empty = is_empty && file->pMethods->xSync(file, SQLITE_SYNC_NORMAL) == SQLITE_OK;
    close_file(file);
    return is_empty ? DUST_OK : err_set(e, DUST_IO, "cannot empty %s: check its permissions, and the disk", path);
}
