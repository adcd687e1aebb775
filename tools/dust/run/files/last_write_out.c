#include "tools/dust/run/files/last_write_out.h"

#include <errno.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/common/member_file.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/follow.h"
#include "tools/dust/run/files/manifest.h"
#include "tools/dust/run/files/skipped.h"
#include "tools/dust/run/files/store.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/sync_names.h"

#define NEVER_WRITTEN "`dust run --files` has not written all its directories on this machine"

static void fail_if_unwritten(struct sync *s)
{
    sqlite3_stmt *row =
        sql_query(&s->manifest, "SELECT reason FROM temp.skipped WHERE kind = ?", "i", (int64_t)SKIP_UNWRITTEN);

    if (row != NULL) {
        err_set(&s->error, DUST_IO, "%s", sql_text(row, 0));
    }
    sqlite3_reset(row);
}

/* Writes out and flushes every seeded directory. It fails if this machine lacks one of them, or any of their files. */
static void write_directories(struct sync *s)
{
    int64_t n_written = 0;

    sql_begin_read(&s->store);
    sync_store_read_state(s);
    for (const struct sync_directory *d = s->directories; d < s->directories + s->n_directories; d++) {
        if (!d->is_seeded) {
            continue;
        }
        follow_all(s, d, &(struct follow){.out.keeps_local = false});
        if (sync_ok(s) && syncfs(d->fd) != 0) {
            err_sys(&s->error, errno, "cannot flush %s", d->path);
        }
        n_written++;
    }
    if (n_written != sql_run(&s->store, "SELECT count(*) FROM seeded", "")) {
        err_set(sync_error(s), DUST_NOTFOUND, NEVER_WRITTEN);
    }
    fail_if_unwritten(s);
    manifest_save(s);
}

/* Writes the directories as the owner of the manifest. A manifest counts only for its owner, who is the user of `dust
 * run`. The system calls change the user of this thread alone. */
static void write_as_owner(struct sync *s)
{
    const uid_t user = geteuid();
    const gid_t group = getegid();
    char path[DATA_PATH_SIZE];
    struct stat st;

    data_file(path, sizeof path, s->settings->first, SYNC_FILE_PREFIX "%s" SYNC_MANIFEST_SUFFIX, s->settings->lock);
    if (lstat(path, &st) != 0) {
        err_set(&s->error, DUST_NOTFOUND, NEVER_WRITTEN);
        return;
    }
    if (st.st_uid != user &&
        (syscall(SYS_setresgid, -1, st.st_gid, -1) != 0 || syscall(SYS_setresuid, -1, st.st_uid, -1) != 0)) {
        err_set(&s->error, DUST_REFUSED, "only user %u or root can write them", (unsigned)st.st_uid);
    } else if (manifest_open(s)) {
        write_directories(s);
    }
    manifest_close(s);
    syscall(SYS_setresuid, -1, user, -1);
    syscall(SYS_setresgid, -1, group, -1);
}

static bool has_files_of_another_member(struct sync *s)
{
    return s->stored.holder != 0 && s->stored.holder != s->member && sql_run(&s->store, "SELECT 1 FROM seeded", "");
}

/* Opens the store, and writes its files out if another member was their last holder. */
static int write_store(const char *first, const char *store, struct err *e)
{
    const char *name = patterns_file_name(store) + strlen(FILE_STORE_PREFIX);
    char lock[NAME_MAX + 1];
    struct sync_settings settings = {.lock = lock};
    struct sync *s = sodium_init() >= 0 ? calloc(1, sizeof *s) : NULL;

    if (s == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    snprintf(lock, sizeof lock, "%.*s", (int)(strlen(name) - strlen(FILE_STORE_SUFFIX)), name);
    snprintf(settings.first, sizeof settings.first, "%s", first);
    names_directory_of(first, settings.base);
    s->settings = &settings;
    s->former.is_leaving = true;
    if (sync_store_open(s) && has_files_of_another_member(s)) {
        write_as_owner(s);
    }
    *e = s->error;
    sync_store_close(s);
    free(s);
    return e->code;
}

/* The store needs member_api, which the first open sets. */
int last_write_out(const char *first, const char *store, struct err *e)
{
    struct member_file member;
    int rv = member_file_open(&member, first, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = write_store(first, store, e);
    member_file_close(&member);
    return rv;
}
