#include "tools/dust/run/pause/reopen.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>

#include "raft/databases/file_copy.h"
#include "raft/identity/label.h"
#include "raft/util/smallfile.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/run/database_file/names.h"
#include "vfs/util/file_tests.h"

#define KEPT "kept"
#define PLACED "placed"   /* an empty file */
#define DELETED "deleted" /* likewise */

/* The database's own file comes last, so that it is never without its WAL or its journal. */
static const char *const parts[] = {"-wal", "-journal", ""};

/* New databases have no id yet, so the name has the place in the record too. */
static const char *stage_path(const struct paused_directory *p, const struct paused_database *d, const char *kind,
    const char *part, char out[PAUSE_PATH_SIZE])
{
    char suffix[64];

    snprintf(suffix, sizeof suffix, ".%td.%s%s", d - p->record.databases, kind, part);
    return paused_staged_path(p, d, suffix, out);
}
#define STAGE_PATH(p, d, kind, part) stage_path(p, d, kind, part, (char[PAUSE_PATH_SIZE]){0})

/* ---- while collecting ---- */

bool reopen_is_partly_committed(const char *first)
{
    return file_exists(DATA_FILE(first, COMMITTED_MARK));
}

int reopen_keep(struct paused_directory *p, const struct paused_database *d, const char *file)
{
    return paused_move(file, STAGE_PATH(p, d, KEPT, ""), &p->e);
}

int reopen_keep_copy(struct paused_directory *p, const struct paused_database *d)
{
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < sizeof parts / sizeof parts[0]; i++) {
        const char *path = OWN_PATH(p, d, parts[i]);

        if (file_exists(path)) {
            rv = file_copy(path, STAGED_PATH(p, d, ".new"), STAGE_PATH(p, d, KEPT, parts[i]), &p->e);
        }
    }
    return rv;
}

int reopen_note_placed(struct paused_directory *p, const struct paused_database *d)
{
    const char *note = STAGE_PATH(p, d, PLACED, "");
    int fd = open(note, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);

    if (fd < 0) {
        return err_sys(&p->e, errno, "cannot create %s", note);
    }
    close(fd);
    return DUST_OK;
}

/* ---- taking the paths from the member ---- */

/* The mark makes the member leave its paths. A collection commits only without it, and only then does an empty path show a
 * deletion by the operator. */
static int note_progress_and_mark(struct paused_directory *p)
{
    if (hand_out_is_marked(p->first)) {
        return DUST_OK;
    }
    for (size_t i = 0; i < p->record.n_databases; i++) {
        const struct paused_database *d = &p->record.databases[i];

        if (!file_exists(OWN_PATH(p, d, ""))) {
            (void)rename(STAGE_PATH(p, d, PLACED, ""), STAGE_PATH(p, d, DELETED, ""));
        }
    }
    if (paused_has_changes(p) && smallfile_save(DATA_DIR(p->first), COMMITTED_MARK, "", 0, &p->e) != DUST_OK) {
        return p->e.code;
    }
    return smallfile_save(DATA_DIR(p->first), HAND_OUT_MARK, "", 0, &p->e);
}

int reopen_before_start(const char *first, struct err *e)
{
    static struct paused_directory p;
    int rv = DUST_OK;

    snprintf(p.first, sizeof p.first, "%s", first);
    names_directory_of(first, p.path);
    if (pause_record_load(first, &p.record, NULL) == DUST_OK && p.record.phase == PAUSE_COLLECTING &&
        ready_host_pid(first) == 0) {
        rv = note_progress_and_mark(&p);
        *e = p.e;
    }
    pause_record_clear(&p.record);
    return rv;
}

/* ---- putting the plain files back ---- */

static int put_kept_back(struct paused_directory *p, const struct paused_database *d)
{
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < sizeof parts / sizeof parts[0]; i++) {
        const char *kept = STAGE_PATH(p, d, KEPT, parts[i]);

        if (file_exists(kept)) {
            unlink(OWN_PATH(p, d, parts[i]));
            rv = paused_move(kept, OWN_PATH(p, d, parts[i]), &p->e);
        }
    }
    return rv;
}

/* It also sets the fingerprint. With 0, the next comparison goes by the file's content. */
static int put_back(struct paused_directory *p, struct paused_database *d)
{
    const char *path = OWN_PATH(p, d, ""), *staged = STAGED_PATH(p, d, "");
    bool has_directory = file_is_directory(names_directory_of(path, (char[PATH_SIZE]){0}));

    d->fingerprint = 0;
    if (d->finding == FOUND_DELETED || file_exists(path) || file_exists(STAGE_PATH(p, d, DELETED, "")) ||
        !has_directory) {
        return DUST_OK;
    }
    if (file_exists(STAGE_PATH(p, d, KEPT, ""))) {
        return put_kept_back(p, d);
    }
    if (file_exists(staged)) {
        paused_delete_database(path); /* the staged file already has what a WAL there has */
        return paused_move(staged, path, &p->e);
    }
    d->fingerprint = NO_PLAIN_FILE;
    return DUST_OK;
}

/* The collection may have imported the database, or committed to it. The next comparison must not take that for a conflict. */
static int follow_own_commits(struct paused_directory *p, struct paused_database *d)
{
    enum { ID, INDEX };
    sqlite3_stmt *row = NULL;
    int rc;

    sqlite3_prepare_v2(p->member, "SELECT id, idx FROM temp.dust_databases WHERE path = ?", -1, &row, NULL);
    sqlite3_bind_text(row, 1, OWN_PATH(p, d, ""), -1, SQLITE_TRANSIENT);
    rc = sqlite3_step(row);
    if (rc == SQLITE_ROW && d->finding != FOUND_UNCHANGED) {
        d->id = (uint64_t)sqlite3_column_int64(row, ID);
        d->index = (uint64_t)sqlite3_column_int64(row, INDEX);
    }
    sqlite3_finalize(row);
    if (rc != SQLITE_ROW && rc != SQLITE_DONE) {
        return err_set(&p->e, DUST_AGAIN, "cannot list the databases: %s", sqlite3_errstr(rc));
    }
    return DUST_OK;
}

/* On a full disk the member may move its files away, and then fail to open them. That is enough here. */
static int await_free_paths(struct paused_directory *p)
{
    int rv = paused_set_mark(p, true);

    for (size_t i = 0; i < p->record.n_databases; i++) {
        if (label_exists(OWN_PATH(p, &p->record.databases[i], ""))) {
            return rv;
        }
    }
    return rv == DUST_FULL ? DUST_OK : rv;
}

int reopen_directory(struct paused_directory *p)
{
    struct pause_record *record = &p->record;
    int rv = note_progress_and_mark(p);

    assert(record->phase == PAUSE_COLLECTING);
    if (rv == DUST_OK) {
        rv = await_free_paths(p);
    }
    for (size_t i = 0; rv == DUST_OK && i < record->n_databases; i++) {
        rv = put_back(p, &record->databases[i]);
    }
    for (size_t i = 0; rv == DUST_OK && i < record->n_databases; i++) {
        rv = follow_own_commits(p, &record->databases[i]);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    for (size_t i = 0; i < record->n_databases; i++) {
        record->databases[i].finding = FOUND_UNCHANGED;
    }
    record->is_inherited = false; /* the operator has chosen it, and the lock is paused for it */
    record->is_flushed = false;

    /* On a full disk the directory is open all the same. The stored record then makes the next start reopen it again. */
    if (paused_save(p, PAUSE_OPEN) != DUST_OK) {
        log_warning("%s", p->e.text);
    }
    paused_clear_stage(p);
    return DUST_OK;
}
