/* A member's pages are read through its VFS, which hides the header marker and keeps the transaction's version. So the
 * backup needs no copy on disk. */
#include "tools/dust/http/backup/backup_file.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/http/util/db_header.h"

#define LOCK_PAGE_OFFSET (UINT64_C(1) << 30) /* SQLite keeps the page here for its locks, and never reads it */

struct pages {
    struct server *server;
    struct session *session; /* NULL if the pages are in `copy` */
    sqlite3_file *file;
    struct spool copy;
    bool wal;
    uint64_t size, sent;
    uint32_t page_size;
    uint8_t page[PAGE_SIZE_MAX]; /* the one that contains `sent` */
};

/* Loads the page at `sent`, and gives the first one the header of a plain database. */
static int read_page(struct pages *p)
{
    int rc = SQLITE_OK;

    if (p->session == NULL) {
        rc = pread(p->copy.fd, p->page, p->page_size, (off_t)p->sent) == (ssize_t)p->page_size ? rc : SQLITE_IOERR_READ;
    } else if (p->sent == LOCK_PAGE_OFFSET) {
        memset(p->page, 0, p->page_size);
    } else {
        rc = p->file->pMethods->xRead(p->file, p->page, (int)p->page_size, (sqlite3_int64)p->sent);
    }
    if (p->sent == 0) {
        header_set_journal_mode(p->page, p->wal);
    }
    return rc;
}

/* The `read` of a backup's stream: copies the next bytes, and loads each page as it is reached. */
static ssize_t pages_read(void *ctx, char *out, size_t max)
{
    struct pages *p = ctx;
    size_t filled = 0;

    while (filled < max && p->sent < p->size) {
        size_t within = p->sent % p->page_size;
        size_t n = p->page_size - within < max - filled ? p->page_size - within : max - filled;
        int rc = within == 0 ? read_page(p) : SQLITE_OK;

        if (rc != SQLITE_OK) {
            server_log(p->server, "a backup was cut short because a page could not be read: %s", sqlite3_errstr(rc));
            return STREAM_FAILED;
        }
        memcpy(out + filled, p->page + within, n);
        filled += n;
        p->sent += n;
    }
    return filled > 0 ? (ssize_t)filled : STREAM_END;
}

static void pages_done(void *ctx)
{
    struct pages *p = ctx;

    if (p->session != NULL) {
        session_give(p->session);
    } else {
        spool_free(&p->copy);
    }
    free(p);
}

static struct pages *pages_new(struct server *server, bool wal, uint32_t page_size, uint64_t size, struct stream *out)
{
    struct pages *p = calloc(1, sizeof *p);

    if (p != NULL) {
        p->server = server;
        p->wal = wal;
        p->page_size = page_size;
        p->size = size;
        *out = (struct stream){pages_read, pages_done, p};
    }
    return p;
}

static int take_number(void *out, int n, char **values, char **names)
{
    (void)n, (void)names;
    *(uint64_t *)out = values[0] != NULL ? strtoull(values[0], NULL, 10) : 0;
    return 0;
}

/* Makes a stream that gives the pages of the session's read transaction as a SQLite file. */
int backup_file_of_member(struct server *server, struct session *s, bool wal, struct stream *out)
{
    sqlite3 *db = session_db(s);
    sqlite3_file *file = NULL;
    uint64_t n_pages = 0, page_size = 0;
    struct pages *p;
    int rc;

    sqlite3_db_config(db, SQLITE_DBCONFIG_WRITABLE_SCHEMA, 1, NULL); /* pages can be copied whatever the schema is */

    /* That setting must not reach another request. */
    session_discard(s);
    rc = sqlite3_exec(db, "PRAGMA page_count", take_number, &n_pages, NULL);
    if (rc == SQLITE_OK) {
        rc = sqlite3_exec(db, "PRAGMA page_size", take_number, &page_size, NULL);
    }
    if (rc == SQLITE_OK) {
        rc = sqlite3_file_control(db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&file);
    }
    if (rc != SQLITE_OK || n_pages == 0) {
        return rc != SQLITE_OK ? rc : SQLITE_EMPTY;
    }
    p = pages_new(server, wal, (uint32_t)page_size, n_pages * page_size, out);
    if (p == NULL) {
        return SQLITE_NOMEM;
    }
    p->session = s;
    p->file = file;
    return SQLITE_OK;
}

int backup_file_of_copy(struct server *server, const struct spool *copy, bool wal, struct stream *out)
{
    uint8_t header[HEADER_BYTES];
    struct stat st;
    struct pages *p;

    if (fstat(copy->fd, &st) != 0 || pread(copy->fd, header, sizeof header, 0) != sizeof header) {
        return SQLITE_IOERR_READ;
    }
    p = pages_new(server, wal, header_page_size(header), (uint64_t)st.st_size, out);
    if (p == NULL) {
        return SQLITE_NOMEM;
    }
    p->copy = *copy;
    return SQLITE_OK;
}

uint64_t backup_file_size(const struct stream *stream)
{
    return ((const struct pages *)stream->ctx)->size;
}
