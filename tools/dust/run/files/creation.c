/* creation - decides whether this machine may create or import a database where `dust run --files` replicates the files. The member
 * asks before it proposes the name (ext/member/opener.h), so this binds the program, `dust sql`, `dust serve` and the HTTP API alike.
 *
 * Invariants
 *   - A stored file is imported only on the machine that last held the lock, because any other has a copy that may be stale.
 *   - With --data the same holds for a new database, because the holder may have a file of that name that has not arrived here.
 *   - While this member holds the lock, the create carries its token. So it waits for the files, and the leader fences it.
 *
 * Failure cases
 *   - The store cannot be read, as without a majority: the open fails, and may be repeated.
 *   - A former holder never stored the file: the open fails until `dust files forget`, so that an empty database does not hide that.
 *
 * Any thread. */
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>

#include "ext/member/opener.h"
#include "raft/identity/root.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/store.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/hand_out_mark.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/tree.h"

#define BUSY_MS 10000

struct creation {
    const char *first, *path;
    uint64_t *token;
    struct err *e;
};

/* Is only the holder's machine to create this database? The state is in the row's columns 0 to 2. */
static bool needs_holder(struct sql *store, const struct creation *c, const char *key, sqlite3_stmt *state)
{
    bool has_had_holder = sqlite3_column_int64(state, 2) != 0;

    if (sql_run(store, "SELECT 1 FROM unstored WHERE path = ? AND token != (SELECT token FROM state)", "k", key)) {
        err_set(c->e, DUST_REFUSED,
            "%s is missing or incomplete, because a former holder of the lock had not stored it. Copy it from that "
            "machine if you can, and then run `dust files forget`",
            c->path);
    }
    if (has_had_holder && list_has(sql_text(state, 1), DATA_MODE_LINE)) {
        return true;
    }
    return sql_run(store,
        "SELECT 1 FROM entry WHERE path = ?1 AND mode != 0 UNION ALL SELECT 1 FROM unstored WHERE path = ?1", "k", key);
}

/* Refuses the creation unless this member was the last holder, and no other has the lock now. It also supplies the
 * lock's token. */
static void check_holder(struct sql *store, const struct creation *c, const char *lock)
{
    bool was_last = sql_run(store, "SELECT holder = dust_id() FROM state", "");
    bool has_moved = sql_run(store, "SELECT NOT is_self FROM temp.dust_locks WHERE name = ?", "t", lock);

    if (c->e->code == DUST_OK && (!was_last || has_moved)) {
        err_set(c->e, DUST_REFUSED,
            "%s can become a database only on the machine that runs the program, because the files here are copies. "
            "`dust status` names that machine",
            c->path);
    }
    if (*c->token == 0) {
        *c->token = (uint64_t)sql_run(store, "SELECT token FROM temp.dust_locks WHERE name = ?", "t", lock);
    }
}

/* Checks the creation against the store of one lock, and leaves a refusal in c->e. */
static void check_with_store(const struct creation *c, const char *lock)
{
    struct sync_settings settings = {.lock = lock};
    char path[PATH_MAX], key[KEY_SIZE];
    sqlite3_stmt *state;
    struct sql store;

    snprintf(settings.first, sizeof settings.first, "%s", c->first);
    names_directory_of(c->first, settings.base);
    if (!names_is_member(sync_store_path(&settings, path))) {
        return; /* it was dropped */
    }

    /* A stale read could name this member as the holder after the lock has moved. */
    if (sync_open_in_member(&settings, path, SQLITE_OPEN_READWRITE, &store, c->e)) {
        sqlite3_busy_timeout(store.db, BUSY_MS);
        sql_script(&store, "PRAGMA dust_consistency = linearizable");
    }
    sql_begin_read(&store);
    state = sql_query(&store, "SELECT names, exclusions, holder FROM state", "");
    if (state != NULL && sync_key_of(&settings, sql_text(state, 0), c->path, key) &&
        needs_holder(&store, c, key, state)) {
        check_holder(&store, c, lock);
    }
    sql_end(&store);
    sql_close(&store);
}

/* Checks the creation against a lock's store, if this file is that lock's manifest. A machine has a manifest for each
 * lock whose files it has followed. */
static enum tree_step check_if_manifest(void *creation, const char *path, enum tree_kind kind)
{
    const struct creation *c = creation;
    const char *name = patterns_file_name(path);
    char lock[NAME_MAX + 1];

    if (kind == TREE_FILE && fnmatch(SYNC_FILE_PREFIX "?*" SYNC_MANIFEST_SUFFIX, name, 0) == 0) {
        name += strlen(SYNC_FILE_PREFIX);
        snprintf(lock, sizeof lock, "%.*s", (int)(strlen(name) - strlen(SYNC_MANIFEST_SUFFIX)), name);
        check_with_store(c, lock);
    }
    return c->e->code == DUST_OK ? TREE_NEXT : TREE_STOP;
}

int dust_check_creation(const char *first, const char *path, uint64_t *token, struct err *e)
{
    struct creation c = {.first = first, .path = path, .token = token, .e = e};

    e->code = DUST_OK;
    if (!is_file_store(path) && hand_out_is_marked(first)) {
        return err_set(e, DUST_REFUSED, "%s: " HANDED_OUT_TEXT, path);
    }
    if (!is_file_store(path) && !root_awaits_restored(first)) {
        tree_walk(DATA_DIR(first), 1, check_if_manifest, &c);
    }
    return e->code;
}
