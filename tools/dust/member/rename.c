/* dust rename. It asks the member's first database, so the files that are to be renamed may be missing or blocked. */
#include <stdio.h>

#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/deadline.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/text.h"
#include "tools/dust/member/subcommands.h"
#include "vfs/paths/patterns.h"

/* Renames a database or a directory of databases on all members, and prints the result. Returns an exit code. */
static int rename_in(const struct request *r, const char *member, const char *from, const char *to)
{
    char *sql = sqlite3_mprintf("SELECT dust_rename(%Q, %Q)", from, to);
    sqlite3 *db = NULL;
    int rv = sql != NULL ? connect_member(r, member, &db) : complain(EXIT_FAILED, "out of memory");
    int64_t count;

    if (rv != EXIT_OK) {
        sqlite3_free(sql);
        return rv;
    }
    deadline_begin(r, member, "the cluster has not confirmed the rename, which may still take effect");
    count = one_int(db, sql, 0);
    deadline_end();
    if (count == 0) {
        rv = complain_sql(db, NULL);
    } else if (count == 1) {
        print_line("Renamed %s to %s on all members.", from, to);
    } else {
        print_line("Renamed %s to %s on all members, with its %lld databases.", from, to, (long long)count);
    }
    sqlite3_free(sql);
    sqlite3_close(db);
    return rv;
}

/* Works out the new name, below the member's root. A database moves into a directory. A directory gets the target's
 * name, unless that is the root. */
static bool name_target(const struct request *r, const char *first, const char *from, char to[REAL_PATH_SIZE])
{
    char path[2 * REAL_PATH_SIZE];
    bool is_below_root = name_in_member(first, r->args[1], to);

    if (!names_directory(r->args[1]) || (is_below_root && names_directory(r->args[0]))) {
        return is_below_root;
    }
    snprintf(path, sizeof path, "%s/%s", r->args[1], patterns_file_name(from));
    return name_in_member(first, path, to);
}

int run_rename(struct request *r)
{
    char first[REAL_PATH_SIZE], from[REAL_PATH_SIZE], to[REAL_PATH_SIZE];

    if (!member_responsible_for(r->args[0], first) || !name_in_member(first, r->args[0], from)) {
        return complain(EXIT_NO_MEMBER,
            "'%s' is not a database of a member, nor a directory below a member's root. Check the path", r->args[0]);
    }
    if (!name_target(r, first, from, to)) {
        return complain(EXIT_USAGE,
            "'%s' is not below the root of the member that has '%s'. To take a database out, copy it with `dust "
            "backup`, and drop it",
            r->args[1], r->args[0]);
    }
    return rename_in(r, first, from, to);
}
