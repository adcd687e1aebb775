/* SQLite names the column of a VFS's answer after its value, so programs that read rows by name would find no
 * "journal_mode". For SQLite to give the answer, its pager has to be in WAL mode.
 *
 * Switching to WAL mode has two parts: the pager notes the mode, and a transaction writes it into the header. Here that
 * transaction is rolled back. The pager keeps the mode until its next read, finds that the header does not ask for a
 * WAL, and returns to DELETE. No WAL is ever opened.
 *
 * While `naming_wal` is set, the file claims to support shared memory, and grants SQLite's locks without taking the
 * write lock (lock.c). The file is not `writing`, so any write is refused, and nothing can be committed.
 *
 * A connection that has kept another VFS is left alone: in DELETE mode, that VFS would create a journal on disk. So is
 * an attached member, which may have inherited exclusive locking mode and would then never return to DELETE. */
#include "vfs/file/wal_answer.h"

#include <sqlite3ext.h>
#include <string.h>

static int no_shared_memory(sqlite3_file *file, int region, int size, int extend, void volatile **out)
{
    (void)file, (void)region, (void)size, (void)extend;
    *out = NULL;
    return SQLITE_IOERR_SHMMAP;
}

static bool is_idle_main_database(struct dfile *f)
{
    const sqlite3_api_routines *api = f->lib->api;
    sqlite3_file *file = NULL;

    return f->conn != NULL && f->lock == SQLITE_LOCK_NONE && api->get_autocommit(f->conn) != 0 &&
           api->db_readonly(f->conn, "main") == 0 &&
           api->file_control(f->conn, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&file) == SQLITE_OK &&
           file_of(file) == f;
}

/* Runs PRAGMA journal_mode=WAL on the connection, and rolls back what that has written. ROLLBACK would call the
 * program's rollback hook. Finishing an incomplete backup rolls its destination back without that, so a backup is
 * opened for this purpose alone. It copies nothing. */
static bool switch_and_roll_back(struct dfile *f)
{
    const sqlite3_api_routines *api = f->lib->api;
    sqlite3 *source = NULL;
    sqlite3_backup *backup = NULL;
    sqlite3_stmt *stmt = NULL;
    bool switched = false;

    if (api->open_v2(":memory:", &source, SQLITE_OPEN_READWRITE | SQLITE_OPEN_PRIVATECACHE, NULL) == SQLITE_OK) {
        backup = api->backup_init(f->conn, "main", source, "main");
    }
    if (backup != NULL && api->prepare_v2(f->conn, "PRAGMA main.journal_mode=WAL", -1, &stmt, NULL) == SQLITE_OK &&
        api->step(stmt) == SQLITE_ROW) {
        const char *mode = (const char *)api->column_text(stmt, 0);

        switched = mode != NULL && strcmp(mode, "wal") == 0;
    }
    api->backup_finish(backup);
    api->finalize(stmt);
    api->close(source);
    return switched;
}

bool wal_answer_prepare(struct dfile *f)
{
    bool switched;

    if (!file_uses_dust_vfs(f) || !is_idle_main_database(f)) {
        return false;
    }
    f->naming_wal = true;
    f->methods.m.iVersion = 2;
    f->methods.m.xShmMap = no_shared_memory;
    switched = switch_and_roll_back(f);
    f->methods.m.xShmMap = NULL;
    f->methods.m.iVersion = 1;
    f->naming_wal = false;
    return switched;
}
