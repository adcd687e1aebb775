#include "ext/conn/adopt.h"

#include <sqlite3ext.h>
#include <strings.h>

#include "ext/conn/enroll.h"
#include "ext/member/begin.h"
#include "ext/member/in_effect.h"
#include "ext/member/options.h"
#include "ext/member/permission.h"
#include "ext/util/pragma.h"
#include "vfs/file/broken.h"
#include "vfs/file/checkpoint_reader.h"
#include "vfs/file/private_cache.h"
#include "vfs/paths/data_scope.h"

/* SQLite's own in-memory journal grows with the transaction. A connection whose VFS is dust's now can use dust's
 * journal, which does not. If the switch fails, it keeps SQLite's. */
static void use_dust_journal(struct conn *c, const struct dfile *f)
{
    if (file_uses_dust_vfs(f)) {
        c->lib->api->exec(c->db, "PRAGMA main.journal_mode=DELETE", NULL, NULL, NULL);
    }
}

/* The switch reads the schema without waiting for the member to catch up. SQLite would answer "no such table" from it. */
static void forget_unconfirmed_schema(struct conn *c, const struct dfile *f)
{
    if (f->store == NULL || !store_caught_up(f->store)) {
        c->lib->api->exec(c->db, "PRAGMA writable_schema=RESET", NULL, NULL, NULL);
    }
}

/* Switches an open, idle connection to dust, by replacing its main file's methods and changing its journal mode. */
int adopt_connection(struct conn *c, struct hosted *h, struct err *e)
{
    const sqlite3_api_routines *api = c->lib->api;
    sqlite3_file *file = NULL;
    sqlite3_stmt *stmt = NULL;
    bool memory = false;
    struct database_options options;
    int rv;

    if (api->file_control(c->db, "main", SQLITE_FCNTL_FILE_POINTER, &file) != SQLITE_OK || file == NULL ||
        file->pMethods == NULL) {
        return err_set(e, DUST_MISUSE, "the connection has no file for its main database");
    }
    if (file_of(file) != NULL) {
        return DUST_OK;
    }
    if (api->get_autocommit(c->db) == 0) {
        return err_set(e, DUST_MISUSE, "a transaction is open on this connection: commit or roll back first");
    }

    /* The header marker makes SQLite treat the file as read-only, so this also catches a connection that has read a
     * member's file without dust. */
    if (api->db_readonly(c->db, "main") != 0) {
        return err_set(e, DUST_MISUSE,
            "this connection has already opened the database as read-only: close it, and load dust before using the "
            "database again. If the driver runs PRAGMAs first, load dust on a connection to :memory:");
    }
    rv = options_check_uri(c->lib, api->db_filename(c->db, "main"), e);
    if (rv == DUST_OK) {
        rv = private_cache_check(c->lib, c->db, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    rv = in_effect_for_connection(c->lib, h, api->db_filename(c->db, "main"), &options, e);
    if (rv != DUST_OK) {
        return rv;
    }
    /* Replace the file's methods first: the PRAGMA below reads the schema, and must not see the header marker. */
    rv = file_adopt(c->lib, h->db, file, c->db, e);
    if (rv != DUST_OK) {
        return rv;
    }
    c->inside = true; /* otherwise the statement hook would take the write lock for these PRAGMAs */

    /* Undo locking_mode=EXCLUSIVE, and keep SQLite from writing a journal file of its own. The switch of the journal
     * mode does not succeed while the connection is in use. */
    pragma_normal_locking(c->lib, c->db, "main");
    if (api->prepare_v2(c->db, "PRAGMA main.journal_mode=MEMORY", -1, &stmt, NULL) == SQLITE_OK &&
        api->step(stmt) == SQLITE_ROW) {
        const char *mode = (const char *)api->column_text(stmt, 0);

        memory = mode != NULL && strcasecmp(mode, "memory") == 0;
    }
    api->finalize(stmt);
    if (memory) {
        use_dust_journal(c, file_of(file));
        forget_unconfirmed_schema(c, file_of(file));
    }
    c->inside = false;
    if (!memory) {
        rv = err_set(e, DUST_MISUSE,
            "this connection is in use (%s): finish its statements, or close the connection and open it again",
            api->errmsg(c->db));
        /* Drop the cached page 1. It lacks the header marker, so SQLite would write to the file directly. */
        api->db_release_memory(c->db);
    } else {
        file_set_options(file_of(file), &options);
    }
    file_adopted(file, memory);
    return rv;
}

int adopt_new_member(
    struct conn *c, const char *path, const struct start_options *o, bool joins, struct hosted **out, struct err *e)
{
    int rv;

    visit_begin();
    rv = joins ? registry_join(c->lib, path, o, out, e) : registry_start(c->lib, path, o, out, e);
    if (rv == DUST_OK && registry_pin(*out, NULL) != DUST_OK) {
        rv = err_set(e, DUST_MOVED, "%s was deleted while it became a member: open it again", path);
    }
    visit_end();
    if (rv != DUST_OK) {
        return rv;
    }
    rv = adopt_connection(c, *out, e);
    registry_unpin((*out)->db);
    return rv;
}

/* Under --data, a file that is no database is not meant to be a member's, and the program gets SQLITE_NOTADB where
 * plain SQLite gives it: at its first read. The connection must not stay plain, because with a key, or once the file is
 * emptied, it could write to the file without dust. */
static int refuse_at_first_read(struct conn *c, const struct err *why)
{
    sqlite3_file *file = NULL;

    c->lib->api->file_control(c->db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&file);
    c->lib->api->exec(
        c->db, "", NULL, NULL, NULL); /* clears the error of dust's own statement, which would fail the open */
    return broken_replace(c->lib, file, why);
}

/* For a user who may only read. It stays a plain connection, which the header marker makes read-only. */
static int stay_at_checkpoint(struct conn *c, struct err *e)
{
    sqlite3_file *file = NULL;
    const char *unmet;
    int rv = permission_check_level(c->lib, c->lib->api->db_filename(c->db, "main"), &unmet, e);

    c->lib->api->file_control(c->db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&file);
    if (rv == DUST_OK && checkpoint_reader_wrap(c->lib, file, unmet) != SQLITE_OK) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    return rv;
}

/* Switches a connection that was opened without dust, if its database is a member's or is to become one. */
int adopt_if_member(struct conn *c, struct err *e)
{
    const char *path = private_cache_main_path(c->lib, c->db);
    struct hosted *h;
    int rv;

    private_cache_opening();
    if (path == NULL || *path == '\0' || c->files != NULL || begin_is_preparing()) {
        return DUST_OK;
    }
    if (permission_of(path) != PERMISSION_WRITE) {
        return stay_at_checkpoint(c, e);
    }
    rv = enroll_open(c, path, &h, e);
    if (rv == DUST_VERSION && data_scope_has(path) && !registry_is_member_path(path)) {
        return refuse_at_first_read(c, e);
    }
    if (rv == DUST_OK && h != NULL) {
        rv = adopt_connection(c, h, e);

        /* enroll_open has pinned the member only for the time of the switch. */
        registry_unpin(h->db);
    }
    return rv;
}
