#include "tools/dust/restore/backup_point.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/util/folder.h"
#include "tools/dust/cli/progress.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/any_schema.h"
#include "tools/dust/common/complain.h"
#include "vfs/paths/pack_files.h"
#include "vfs/paths/sync_names.h"

#define ATTEMPTS 200

static uint64_t sum_of_store_versions(const struct backup_point *p)
{
    uint64_t sum = 0;

    for (int i = 0; i < p->n; i++) {
        if (is_file_store(sqlite3_db_filename(p->dbs[i], "main"))) {
            sum += (uint64_t)one_int(p->dbs[i], "SELECT seq FROM state", 0);
        }
    }
    return sum;
}

/* Begins a read transaction on each connection. An unfinished statement holds the version, whereas BEGIN might take the
 * write lock. */
static int begin_reads(struct backup_point *p)
{
    for (int i = 0; i < p->n; i++) {
        schema_ignore_errors(p->dbs[i]);
        if (sqlite3_prepare_v2(p->dbs[i], "SELECT count(*) FROM sqlite_master", -1, &p->reads[i], NULL) != SQLITE_OK ||
            sqlite3_step(p->reads[i]) != SQLITE_ROW) {
            return complain_sql(p->dbs[i], sqlite3_db_filename(p->dbs[i], "main"));
        }
    }
    return EXIT_OK;
}

static void end_reads(struct backup_point *p)
{
    for (int i = 0; i < p->n; i++) {
        sqlite3_finalize(p->reads[i]);
        p->reads[i] = NULL;
    }
}

int backup_point_keep_packs(struct backup_point *p, const char *index)
{
    struct kept_packs kept = {.index = strdup(index), .lock = pack_files_keep_dropped(index)};

    if (kept.lock < 0 || kept.index == NULL) {
        free(kept.index);
        return complain(EXIT_FAILED, "cannot lock the state directory of %s: %s", index, strerror(errno));
    }
    p->kept[p->n_kept++] = kept;
    return EXIT_OK;
}

/* Begins a read transaction on each connection, and begins again if a store of files has changed meanwhile. */
int backup_point_hold(struct backup_point *p)
{
    for (int i = 0; i < ATTEMPTS; i++) {
        uint64_t before;
        int rv;

        end_reads(p);
        before = sum_of_store_versions(p);
        rv = begin_reads(p);

        /* A store's version only grows, so an equal sum means that none has changed while the reads began. */
        if (rv != EXIT_OK || sum_of_store_versions(p) == before) {
            return rv;
        }
    }
    log_warning("the files change without pause, so they are a moment newer than the databases");
    return EXIT_OK;
}

/* Copies the connection's database into the existing file `dest`, with SQLite's backup API. */
static int copy_pages(sqlite3 *db, const char *dest, struct err *e)
{
    sqlite3_backup *backup = NULL;
    sqlite3 *to = NULL;
    bool is_done;
    int rv = DUST_OK;

    /* The "unix" VFS bypasses dust, so that the copy is a plain database. */
    if (sqlite3_open_v2(dest, &to, SQLITE_OPEN_READWRITE, "unix") == SQLITE_OK) {
        backup = sqlite3_backup_init(to, "main", db, "main");
    }
    is_done = backup != NULL && sqlite3_backup_step(backup, -1) == SQLITE_DONE;
    if (sqlite3_backup_finish(backup) != SQLITE_OK || !is_done) {
        rv = err_set(e, DUST_IO, "cannot write %s: %s", dest, sqlite3_errmsg(to));
    }
    sqlite3_close(to);
    return rv;
}

/* Copies a connection's database to the new file `dest`, which is removed again if the copy fails. */
int backup_point_try_copy(sqlite3 *db, const char *dest, struct err *e)
{
    /* Creating the file here keeps an existing one from being overwritten, and makes the copy private. */
    int fd = open(dest, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR), rv;
    struct progress *progress;

    if (fd < 0) {
        return err_sys(e, errno, "cannot create %s", dest);
    }
    close(fd);
    progress = progress_begin("backing up", dest, 0);
    rv = copy_pages(db, dest, e);
    progress_end(progress);
    if (rv != DUST_OK) {
        unlink(dest);
        return rv;
    }
    return folder_flush_parent(dest, e);
}

int backup_point_copy(sqlite3 *db, const char *dest)
{
    struct err e;

    return backup_point_try_copy(db, dest, &e) == DUST_OK ? EXIT_OK : complain(EXIT_FAILED, "%s", e.text);
}

void backup_point_close_databases(struct backup_point *p)
{
    end_reads(p);
    while (p->n > 0) {
        sqlite3_close(p->dbs[--p->n]);
    }
}

void backup_point_close(struct backup_point *p)
{
    backup_point_close_databases(p);
    while (p->n_kept > 0) {
        struct kept_packs *kept = &p->kept[--p->n_kept];

        close(kept->lock);
        pack_files_delete_dropped(kept->index);
        free(kept->index);
    }
}
