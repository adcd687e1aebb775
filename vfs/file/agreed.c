/* What is not agreed yet: a writer may stand on it, and nobody may be shown it, nor find it in another file. */
#include "vfs/file/file.h"

#include <sqlite3ext.h>
#include <string.h>

#include "vfs/file/interrupt.h"
#include "vfs/file/memjournal.h"
#include "vfs/file/statements.h"
#include "vfs/format/mark.h"
#include "vfs/store/lock_info.h"
#include "vfs/util/bug.h"
#include "vfs/util/clock.h"
#include "vfs/paths/data_scope.h"
#include "vfs/util/scratch.h"

int file_wait_agreed_for(struct dfile *f, uint64_t seq, const struct vid *id, uint32_t timeout_ms)
{
    INTERRUPTIBLE(f);

    if (store_attached(f->store) && seq == f->snap.seq && !f->snap_ahead) {
        return DUST_OK; /* as it was when it was taken */
    }
    return store_attached(f->store) ? remote_wait_agreed(f, seq, id, timeout_ms)
                                    : database_wait_agreed(f->db, seq, timeout_ms);
}

int file_wait_agreed(struct dfile *f, uint64_t seq, const struct vid *id)
{
    uint64_t since = clock_ms(), now = since, until = since + f->db->options.timeout_ms;
    bool holds_others_up = f->has_turn && data_scope_is_set();
    int rv;

    if (holds_others_up) {
        lock_info_begin_held_up(f->store);
    }
    do {
        rv = file_wait_agreed_for(f, seq, id, (uint32_t)(until - now));
        now = clock_ms();
        if (rv != DUST_BUSY || now < until) {
            break; /* (busy before its time: nobody is there to agree any more) */
        }
        until = store_patience(f->store, since, f->db->options.timeout_ms);
    } while (until > now);
    if (holds_others_up) {
        lock_info_end_held_up(f->store);
    }
    return rv;
}

int file_wait_for_head(struct dfile *f)
{
    struct head_info head;

    store_head(f->store, &head);
    return file_wait_agreed(f, head.seq, &head.id);
}

int file_refuse_to_show(struct dfile *f, int code)
{
    file_refuse(f, code == DUST_VOID ? DUST_VOID : DUST_BUSY,
        code == DUST_VOID ? "the statement was interrupted: its rows are based on an earlier transaction that was "
                            "aborted. Roll back and retry"
                          : "the statement was interrupted: its rows are based on an earlier transaction that has "
                            "not committed yet. Roll back and retry");

    /* If the program itself has interrupted the statement, that is the cause, and nothing is to be repeated. */
    f->is_last_recent = f->forked || !interrupt_is_pending(f);
    return code;
}

int file_wait_to_show(struct dfile *f)
{
    uint64_t until;
    int rv;

    if (f->forked || (f->snap.seq == 0 && !f->has_turn)) {
        return DUST_OK;
    }
    until = clock_ms() + f->db->options.timeout_ms;
    do { /* (if it rests on nothing yet, what has become void is no matter) */
        rv = f->snap.seq == 0 ? file_wait_for_head(f) : file_wait_agreed(f, f->snap.seq, &f->snap_id);
    } while (rv == DUST_VOID && f->snap.seq == 0 && clock_ms() < until);
    if (rv == DUST_OK && f->snap.seq != 0 && store_snap_void(f->store, &f->snap)) {
        rv = DUST_VOID;
    }
    f->snap_ahead = f->snap_ahead && rv != DUST_OK;
    return rv == DUST_OK ? rv : file_refuse_to_show(f, rv);
}

/* A connection that is new, or has not read since the schema changed, finds out from the newest committed version. */
static bool is_committed_header(struct dfile *f, const uint8_t *lasting)
{
    struct snap *committed = &f->speculation.early.committed;
    uint8_t header[HEADER_SIZE];
    bool is_same;

    if (committed->seq != 0 || f->upgrade.keeps_snapshot) { /* slot 1 may be in use */
        return false;
    }
    is_same = speculation_pin_committed(f) && committed->n_pages > 0 &&
              store_read(f->store, committed, 1, 0, sizeof header, header, file_read_base, f) == DUST_OK &&
              memcmp(lasting, header + HEADER_LASTING, HEADER_LASTING_SIZE) == 0;
    speculation_unpin_committed(f);
    return is_same;
}

/* After a version that has become void, another one may have another schema of the same number: with that of the void one
 * SQLite would take one table for another. And file_read_guarded does not wait for page 1, which every writer reads. */
int file_header_agreed(struct dfile *f, const uint8_t *page)
{
    const uint8_t *lasting = page + HEADER_LASTING;
    int rv = DUST_OK;

    if (write_is_active(f->write_state)) {
        return SQLITE_OK; /* the transaction's own; SQLite forgets it with that */
    }
    if (f->snap_ahead && memcmp(lasting, f->lasting, sizeof f->lasting) != 0 && !is_committed_header(f, lasting)) {
        rv = file_wait_to_show(f);
    }
    if (rv == DUST_OK) {
        memcpy(f->lasting, lasting, sizeof f->lasting);
    }
    return rv == DUST_BUSY ? SQLITE_INTERRUPT : sqlite_code(rv); /* (to be told BUSY, SQLite would wait all over again) */
}

/* Is that the schema that this file is, on its connection? */
static bool is_schema(const struct dfile *f, const char *name)
{
    sqlite3_file *file = NULL;

    return f->lib->api->file_control(f->conn, name, SQLITE_FCNTL_FILE_POINTER, &file) == SQLITE_OK &&
           file_of(file) == f;
}

/* NULL: this schema is another file, or has no open journal. */
static sqlite3_file *open_journal(const struct dfile *f, const char *name)
{
    sqlite3_file *journal = NULL;

    if (is_schema(f, name)) {
        f->lib->api->file_control(f->conn, name, SQLITE_FCNTL_JOURNAL_POINTER, &journal);
    }
    return journal != NULL && journal->pMethods != NULL ? journal : NULL;
}

/* Has SQLite changed a page of this database? Then it has a journal for it, which is closed with the transaction. */
static bool has_changes(const struct dfile *f, const char *name)
{
    return open_journal(f, name) != NULL;
}

void file_discard_journal(const struct dfile *f)
{
    const char *name;

    if (f->conn == NULL || (uint64_t)f->txn.n * f->db->page_size <= SCRATCH_AFTER_BYTES ||
        f->lib->api->libversion_number() < 3039000) {
        return;
    }

    /* If the commit fails, another statement keeps the changed pages in use, so SQLite has to be able to roll back. */
    if (statements_count_running(f->lib, f->conn) > 1) {
        return;
    }
    for (int i = 0; (name = f->lib->api->db_name(f->conn, i)) != NULL; i++) {
        memjournal_discard(open_journal(f, name));
    }
}

bool file_in_transaction(const struct dfile *f)
{
    const sqlite3_api_routines *api = f->lib->api;
    const char *name = NULL;

    if (f->conn == NULL) {
        return false;
    }
    if (api->libversion_number() < 3034000) {
        return api->get_autocommit(f->conn) == 0;
    }
    for (int i = 0;
         api->libversion_number() >= 3039000 && (name = api->db_name(f->conn, i)) != NULL && !is_schema(f, name); i++) {
    }
    return api->txn_state(f->conn, name) != SQLITE_TXN_NONE; /* (without a name: of any of them) */
}

bool file_has_journal(const struct dfile *f)
{
    const char *name;
    bool known = false; /* not where another VFS is on top of dust's, and has the file */

    if (f->conn == NULL || f->lib->api->libversion_number() < 3039000) {
        return true;
    }
    for (int i = 0; (name = f->lib->api->db_name(f->conn, i)) != NULL && !has_changes(f, name); i++) {
        known = known || is_schema(f, name);
    }
    return name != NULL || !known;
}

bool file_writes_others_only(const struct dfile *f)
{
    const sqlite3_api_routines *api = f->lib->api;
    const char *name;
    int n = 0;

    if (f->conn == NULL || api->libversion_number() < 3039000) {
        return false;
    }
    for (int i = 0; (name = api->db_name(f->conn, i)) != NULL; i++) {
        if (has_changes(f, name)) {
            return false;
        }
        /* (what VACUUM copies to has such a name, and is undone by VACUUM itself) */
        n += strncmp(name, "vacuum_", 7) != 0 && api->txn_state(f->conn, name) == SQLITE_TXN_WRITE;
    }
    return n > write_is_active(f->write_state);
}

const char *file_wal_before(const struct dfile *f)
{
    const sqlite3_api_routines *api = f->lib->api;
    const char *name;

    if (f->conn == NULL || api->libversion_number() < 3039000) {
        return NULL;
    }
    for (int i = 0; (name = api->db_name(f->conn, i)) != NULL && !is_schema(f, name); i++) {
        uint8_t header[HEADER_SIZE] = {0};
        sqlite3_file *file = NULL;

        if (api->txn_state(f->conn, name) == SQLITE_TXN_WRITE &&
            api->file_control(f->conn, name, SQLITE_FCNTL_FILE_POINTER, &file) == SQLITE_OK && file != NULL &&
            file->pMethods != NULL && file_of(file) == NULL &&
            file->pMethods->xRead(file, header, sizeof header, 0) == SQLITE_OK && header[18] == 2) {
            return name;
        }
    }
    return NULL;
}
