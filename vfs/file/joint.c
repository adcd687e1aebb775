#include "vfs/file/joint.h"

#include <sqlite3ext.h>
#include <string.h>

#include "vfs/file/file.h"
#include "vfs/file/statements.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/plain_notes.h"
#include "vfs/paths/refusals.h"
#include "vfs/util/first_word.h"

#define HAS_DB_NAME 3039000

static struct dfile *part_from(struct dfile *f)
{
    while (f != NULL && !write_is_active(f->write_state)) {
        f = f->next;
    }
    return f;
}

static struct dfile *first_part(const struct dfile *f)
{
    return f->conn != NULL ? part_from(f->lib->host->files_of(f->lib, f->conn)) : NULL;
}

/* Has the connection a write transaction on another replicated database too? */
static bool joint_has_other_part(const struct dfile *f)
{
    const struct dfile *first = first_part(f);

    return first != NULL && (first != f || part_from(f->next) != NULL);
}

void joint_note_name(struct dfile *f, const char *name)
{
    f->lib->api->file_control(f->conn, name, SQLITE_FCNTL_JOURNAL_POINTER, (void *)&f->joint.journal);
}

void joint_note_journal_mode(struct dfile *f, const char *mode)
{
    f->journal_mode = mode;
    if (data_scope_is_set() && !f->options.read_only) {
        plain_notes_set_rollback_mode(f->db->path, strcmp(mode, "wal") != 0);
    }
}

/* ---- the decision ---- */

static void note_all_names(const struct dfile *f)
{
    const sqlite3_api_routines *api = f->lib->api;
    const char *name;

    for (int i = 0; api->libversion_number() >= HAS_DB_NAME && (name = api->db_name(f->conn, i)) != NULL; i++) {
        struct dfile *part = layered_file_of(f->lib, f->conn, name);

        if (part != NULL) {
            joint_note_name(part, name);
        }
    }
}

static bool has_changed(const struct dfile *f)
{
    return !f->joint.is_blank && (f->joint.journal == NULL || f->joint.journal->pMethods != NULL);
}

/* Would it have a rollback journal on disk, as a plain file? Only with --data do all members know what another connection has set. */
static bool has_rollback_journal(const struct dfile *f)
{
    const char *mode = f->journal_mode;

    if (mode == NULL) {
        return !data_scope_is_set() || plain_notes_is_rollback_mode(f->db->path);
    }
    return strcmp(mode, "wal") != 0 && strcmp(mode, "memory") != 0 && strcmp(mode, "off") != 0;
}

/* Would SQLite commit two of the changed parts atomically? */
static bool needs_atomic_commit(const struct dfile *f)
{
    bool may_have_super_journal = f->joint.has_super_journal;
    unsigned n_atomic = 0;

    note_all_names(f);
    for (const struct dfile *part = first_part(f); part != NULL; part = part_from(part->next)) {
        n_atomic += has_changed(part) && has_rollback_journal(part);

        /* dust has put the journal of such a file into memory, which keeps SQLite from using a super-journal. */
        may_have_super_journal = may_have_super_journal || part->adopted;
    }

    /* SQLite has none with synchronous=OFF, or if the main database is in memory. */
    return n_atomic > 1 && may_have_super_journal;
}

static bool may_split(const struct dfile *f)
{
    sqlite3_stmt *stmt = statements_running_write(f->lib, f->conn);

    for (const struct dfile *part = first_part(f); part != NULL; part = part_from(part->next)) {
        if (part->options.split_commits) {
            return true;
        }
    }

    /* A statement that writes is running at the commit only if it is a transaction by itself. */
    return stmt != NULL && is_maintenance_statement(f->lib->api->sql(stmt));
}

int joint_check(struct dfile *f)
{
    struct err lost;

    if (f->joint.follows_commit || !joint_has_other_part(f)) {
        return SQLITE_OK;
    }
    for (const struct dfile *part = first_part(f); part != NULL; part = part_from(part->next)) {
        if (waiting_has_lost(part, &lost)) {
            return file_fail(f, &lost, true);
        }
    }
    if (may_split(f) || !needs_atomic_commit(f)) {
        return SQLITE_OK;
    }
    refusals_note(REFUSAL_ATTACHED, f->db->path);
    return file_refuse(f, DUST_REFUSED,
        "one transaction cannot write to two databases that are cluster members, unless they are in WAL mode. The "
        "option split_commits commits them one after the other, but a crash in between then keeps only the first");
}

int joint_note_commit(struct dfile *f, int rc)
{
    if (rc != SQLITE_OK) {
        return f->joint.follows_commit && (rc & 0xff) == SQLITE_BUSY ? sqlite_code(DUST_UNKNOWN) : rc;
    }
    for (struct dfile *part = first_part(f); part != NULL; part = part_from(part->next)) {
        part->joint.follows_commit = true;
    }
    return rc;
}
