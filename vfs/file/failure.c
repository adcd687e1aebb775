/* What SQLite is told when something fails, and what is kept of it for dust_status. */
#include <sqlite3ext.h>

#include "vfs/file/file.h"
#include "vfs/file/shell_hint.h"
#include "vfs/store/lock_info.h"
#include "vfs/util/clock.h"

int sqlite_code(int code)
{
    switch (code) {
    case DUST_OK:
        return SQLITE_OK;
    case DUST_NOMEM:
        return SQLITE_NOMEM;
    case DUST_IO:
        return SQLITE_IOERR;
    case DUST_FULL:
        return SQLITE_FULL;
    case DUST_CORRUPT:
        return SQLITE_CORRUPT;
    case DUST_VERSION:
        return SQLITE_NOTADB;
    case DUST_MISUSE:
        return SQLITE_ERROR;
    case DUST_BUSY:
    case DUST_NOLEADER:
    case DUST_AGAIN:
        return SQLITE_BUSY;
    case DUST_STALE:
    case DUST_VOID:
        return SQLITE_BUSY_SNAPSHOT;
    case DUST_UNKNOWN:
        return SQLITE_IOERR_COMMIT_ATOMIC;
    case DUST_REFUSED:
    case DUST_CLOSED:
        return SQLITE_READONLY;
    case DUST_MOVED:
        return SQLITE_READONLY_DBMOVED;
    case DUST_REPLACED:
        return SQLITE_CANTOPEN;
    case DUST_INTERRUPTED:
        return SQLITE_INTERRUPT;
    case DUST_TOOBIG:
        return SQLITE_TOOBIG;
    default:
        return SQLITE_ERROR;
    }
}

static bool lacks_majority(const struct dfile *f, int code)
{
    if (code == DUST_BUSY || code == DUST_STALE || code == DUST_UNKNOWN) {
        return f->store != NULL && lock_info_is_cut_off(f->store);
    }
    return code == DUST_NOLEADER;
}

int file_fail(struct dfile *f, const struct err *e, bool committing)
{
    int rc = sqlite_code(e->code);

    f->last = *e;
    f->last_us = clock_us();
    f->has_failed = f->is_last_recent = true;
    f->is_last_of_commit = committing || f->write_state == WRITE_COMMITTING;
    if (!f->forked && e->code != DUST_BUSY && e->code != DUST_STALE && e->code != DUST_VOID) {
        bool meets_drop = e->code == DUST_UNKNOWN && atomic_load(&f->db->left);

        report(&f->db->report, meets_drop ? REPORT_WARNING : e->code, "%s", e->text);
    }
    if (!f->forked && lacks_majority(f, e->code)) {
        shell_hint_no_majority(f);
    }
    return committing && rc == SQLITE_BUSY ? SQLITE_BUSY_SNAPSHOT : rc;
}

int file_refuse(struct dfile *f, int code, const char *text)
{
    struct err e;

    err_set(&e, code, "%s", text);
    return file_fail(f, &e, false);
}

/* A program cannot tell at which step its interrupt has arrived, so every interrupted commit has the same code. */
int file_refuse_interrupted_commit(struct dfile *f)
{
    file_set_unknown(f, NULL, 0);
    return file_refuse(f, DUST_UNKNOWN, "the commit was interrupted before it had changed anything. It is safe to retry");
}

void file_set_unknown(struct dfile *f, const struct vid *id, uint64_t after)
{
    for (struct dfile *g = f->conn != NULL ? f->lib->host->files_of(f->lib, f->conn) : NULL; g != NULL; g = g->next) {
        g->unknown = (struct vid){{0}};
    }
    f->unknown = id != NULL ? *id : (struct vid){{0}};
    f->unknown_after = after;
    f->n_commits += id != NULL;
}
