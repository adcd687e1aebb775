/* dust drop. It asks the member's first database, so the file that is to be dropped may be missing or blocked. */
#include <stdio.h>
#include <unistd.h>

#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/database_path.h"
#include "tools/dust/cli/deadline.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/sync_status.h"
#include "tools/dust/common/text.h"
#include "tools/dust/member/subcommands.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/sync_names.h"

struct store_use {
    const char *name;
    bool is_used;
};

/* Notes whether a running `dust run` uses the store. A store that fails may be dropped, because it is then filled
 * again. */
static void note_use(void *ctx, const struct sync_status *status)
{
    struct store_use *use = ctx;
    char name[PATH_SIZE];

    snprintf(name, sizeof name, FILE_STORE_PREFIX "%s" FILE_STORE_SUFFIX, status->lock);
    if (strcmp(name, use->name) == 0 && status->wait != SYNC_WAIT_FAILURE) {
        use->is_used = status->directories[0] != '\0' || status->wait == SYNC_WAIT_SETTINGS;
    }
}

static bool is_store_in_use(const char *member, const char *name)
{
    struct store_use use = {.name = patterns_file_name(name)};
    char first[REAL_PATH_SIZE];

    sync_status_visit(first_database_named(member, first), note_use, &use);
    return use.is_used;
}

/* Drops all packs of a store. Each has the index's name up to the end of the lock's, and then FILE_PACK_SIGN. */
static void drop_packs(sqlite3 *db, const char *index)
{
    static const char sql[] =
        "SELECT dust_drop(name) FROM temp.dust_all_databases WHERE instr(name, "
        "substr(?1, 1, length(?1) - length('" FILE_STORE_SUFFIX "')) || '" FILE_PACK_SIGN "') = 1";
    char *dropped;

    while ((dropped = one_text(db, sql, index)) != NULL) {
        sqlite3_free(dropped);
    }
}

/* Drops the database `name` on all members, and says where its file is kept. It refuses a pack, and a store that is in
 * use. Returns an exit code. */
static int drop(const struct request *r, const char *member, const char *name)
{
    char *id = NULL;
    sqlite3 *db;
    int rv;

    if (is_store_in_use(member, name)) {
        return complain(
            EXIT_FAILED, "%s holds the files of a running program. Restart every member without --files first", name);
    }
    if (is_file_pack(name)) {
        return complain(EXIT_FAILED, "%s is a part of the store of --files. Drop that instead, if you must", name);
    }
    rv = connect_member(r, member, &db);
    if (rv != EXIT_OK) {
        return rv;
    }

    /* The kept file is named after the id, which cannot be looked up after the drop. */
    id = one_text(db, "SELECT id FROM temp.dust_databases WHERE name = ?", name);
    deadline_begin(r, member, "the cluster has not confirmed the drop, which may still take effect");
    sqlite3_free(one_text(db, "SELECT dust_drop(?)", name));
    deadline_end();
    if (exit_code(sqlite3_errcode(db)) != EXIT_OK) {
        rv = complain_sql(db, NULL);
    } else if (is_file_index(name)) {
        drop_packs(db, name);
        print_line("Dropped %s, and deleted its packs. Each member that had the file keeps it as %s" DROPPED_SUFFIX
                   "%s, which you can delete.",
            name, name, id != NULL ? id : "ID");
    } else if (access(DATA_FILE(sqlite3_db_filename(db, "main"), DATA_SETTINGS), F_OK) == 0) {
        print_line("Dropped %s. Each member that runs with --data keeps it for a day in " FORMER_CONTENT_DIR
                   ", and any other as %s" DROPPED_SUFFIX "%s, a plain database.",
            name, name, id != NULL ? id : "ID");
    } else {
        print_line("Dropped %s. Each member that had the file keeps it as %s" DROPPED_SUFFIX "%s, a plain database.",
            name, name, id != NULL ? id : "ID");
    }
    sqlite3_free(id);
    sqlite3_close(db);
    return rv;
}

/* Returns the name that the second argument stands for. It may be a path only after a directory, because after a file
 * it would look like a second file to drop. */
static const char *name_of_argument(const struct request *r, char name[REAL_PATH_SIZE])
{
    char first[REAL_PATH_SIZE], member[REAL_PATH_SIZE];
    bool is_path = names_directory(r->args[0]) && database_path_is_certain(r->args[1], first, name);

    return is_path && strcmp(first, first_database_named(r->args[0], member)) == 0 ? name : r->args[1];
}

/* Runs `dust drop`, whose arguments are a member and a name, or only the path of the database. */
int run_drop(struct request *r)
{
    char first[REAL_PATH_SIZE], name[REAL_PATH_SIZE];
    const char *path = r->args[0];

    if (r->n == 2) {
        return drop(r, path, name_of_argument(r, name));
    }
    if (names_directory(path)) {
        return complain(
            EXIT_USAGE, "%s is a directory. Add the name of a database, as `dust databases %s` lists it", path, path);
    }
    if (!member_responsible_for(path, first) || !name_in_member(first, path, name)) {
        return complain(EXIT_NO_MEMBER,
            "'%s' is not a database of a member. Check the path, or name both: `dust drop DIRECTORY NAME`", path);
    }
    return drop(r, first, name);
}
