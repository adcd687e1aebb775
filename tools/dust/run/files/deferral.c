#include "tools/dust/run/files/deferral.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/sync_status.h"
#include "tools/dust/run/database_file/deferred_files.h"
#include "tools/dust/run/files/databases.h"
#include "tools/dust/run/files/large_files.h"
#include "tools/dust/run/files/store.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define DEFERRAL_MS 10000U
#define LOOK_MS 200U
#define SQLITE_MAGIC "SQLite format 3"

/* Would anything have a use for a stored copy? */
static bool is_copy_wanted(struct sync *s)
{
    return s->settings->has_archive || sql_run(&s->store, "SELECT count(*) FROM temp.dust_members", "") != 1 ||
           sql_run(&s->store, "SELECT 1 FROM temp.dust_health WHERE archive_lag_ms NOTNULL", "");
}

bool deferral_is_allowed(struct sync *s)
{
    const struct sync_settings *settings = s->settings;

    /* `dust setup` and `dust resume` are there to store the files. With --files-max, `unstored` would have rows of two kinds. */
    if (settings->is_ahead || s->is_collecting || settings->max_bytes != SYNC_NO_MAX_BYTES) {
        return false;
    }
    return list_has(settings->exclusions, DATA_MODE_LINE) && s->stored.names[0] == '\0' && !is_copy_wanted(s);
}

static bool is_large(const struct stat *st)
{
    return S_ISREG(st->st_mode) && st->st_size >= DEFERRAL_MIN_BYTES && st->st_size <= SYNC_FILE_MAX;
}

bool deferral_suits(struct sync *s, const struct location *at)
{
    char start[sizeof SQLITE_MAGIC];
    bool has_header;
    int fd;

    if (!is_large(&at->st) || sql_run(&s->store, "SELECT 1 FROM entry WHERE path = ?", "k", at->key)) {
        return false;
    }
    fd = file_entry_open(s, &(struct location){.key = at->key, .parent = at->parent, .name = at->name});
    has_header =
        fd >= 0 && read(fd, start, sizeof start) == sizeof start && memcmp(start, SQLITE_MAGIC, sizeof start) == 0;
    fd_close(fd);
    return has_header;
}

bool deferral_goes_on(const struct large_file *f, const struct location *at)
{
    return !f->is_ready && f->noted.st_ino == at->st.st_ino && is_large(&at->st);
}

void deferral_begin(struct sync *s, struct large_file *f)
{
    int sign =
        ownership_open(DATA_FILE(s->settings->first, DEFERRAL_SIGN), O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC);

    assert(f->kind == LARGE_UNSTORED);
    if (sign < 0) {
        err_sys(sync_error(s), errno, "cannot create %s", DATA_FILE(s->settings->first, DEFERRAL_SIGN));
    }
    fd_close(sign);
    f->is_deferred = true;
    f->deferred_until_ms = clock_ms() + DEFERRAL_MS;
}

static void remove_sign(const struct sync *s)
{
    unlink(DATA_FILE(s->settings->first, DEFERRAL_SIGN));
}

void deferral_step(struct sync *s, struct large_files *all, const struct imports *imports)
{
    bool is_wanted = false;

    /* The sign goes only when the store has heard that none is left. */
    if (!large_files_have_deferred(all)) {
        if (all->has_deferred && !all->has_news) {
            remove_sign(s);
            all->has_deferred = false;
        }
        return;
    }
    all->has_deferred = true;
    if (clock_ms() >= all->next_look_ms) {
        all->next_look_ms = clock_ms() + LOOK_MS;
        is_wanted = is_copy_wanted(s);
    }
    for (struct large_file *f = all->first; f != NULL; f = f->next) {
        f->is_importing = f->is_deferred && databases_are_importing(imports, f->key);
        if (is_wanted) {
            f->deferred_until_ms = 0;
        }
    }
}

/* Finds the next unfinished import of a file that is here, and is listed as unstored. `path` is the previous one, or empty. */
static bool find_import(struct sync *s, char path[PATH_MAX])
{
    sqlite3_stmt *row = sql_query(&s->store,
        "SELECT path FROM temp.dust_databases WHERE state = 'importing' AND path > ? ORDER BY path", "t", path);
    char key[KEY_SIZE], found[PATH_MAX];

    for (; row != NULL; row = sql_next(&s->store, row)) {
        snprintf(found, sizeof found, "%s", sql_text(row, 0));
        if (paths_key_of(s, found, key) && access(found, F_OK) == 0 &&
            sql_run(&s->store, "SELECT 1 FROM unstored WHERE path = ?", "k", key)) {
            sqlite3_reset(row);
            memcpy(path, found, sizeof found);
            return true;
        }
    }
    return false;
}

/* A row with an older token counts as a lost file (creation.c). The first version deletes the rows that get this term's. */
static void claim_files_that_are_here(struct sync *s)
{
    char key[KEY_SIZE] = "", path[FULL_PATH_SIZE];
    sqlite3_stmt *row;

    while ((row = sql_query(&s->store, "SELECT path FROM unstored WHERE member = ? AND path > ? ORDER BY path", "ik",
                s->member, key)) != NULL) {
        snprintf(key, sizeof key, "%s", sql_text(row, 0));
        sqlite3_reset(row);
        if (access(paths_full(s, key, path), F_OK) == 0) {
            sql_run(&s->store, "UPDATE unstored SET token = ? WHERE path = ?", "ik", s->local.token, key);
        }
    }
}

void deferral_resume(struct sync *s, struct large_files *all)
{
    char path[PATH_MAX] = "";

    remove_sign(s);
    if (!sql_run(&s->store, "SELECT is_chosen = ? FROM member WHERE id = ?", "ii", (int64_t)IS_DEFERRING, s->member)) {
        return;
    }

    claim_files_that_are_here(s);
    all->has_news = true;

    /* There is no stored file to go back to, so an interrupted import is not withdrawn. An open repeats it. */
    while (!s->is_collecting && sync_keep_alive(s) && find_import(s, path)) {
        struct sql database;

        log_notice("the import of %s was interrupted, and is repeated", path);
        sync_open_in_member(s->settings, path, SQLITE_OPEN_READWRITE, &database, &s->error);
        sql_close(&database);
    }
}

bool deferral_holds_back(struct sync *s)
{
    int64_t other = sql_run(
        &s->store, "SELECT id FROM member WHERE is_chosen = ? AND id != ?", "ii", (int64_t)IS_DEFERRING, s->member);

    return other != 0 && sql_run(&s->store, "SELECT 1 FROM temp.dust_members WHERE id = ?", "i", other);
}
