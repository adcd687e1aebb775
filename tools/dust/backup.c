/* dust backup, of one database or of all that a member has.
 *
 * Those are copied one at a time into DEST.partial, which gets its name only when every copy is complete. A database that
 * cannot be copied does not keep the others from being saved there. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/util/folder.h"
#include "tools/common/complain.h"
#include "tools/common/first_database.h"
#include "tools/common/member_path.h"
#include "tools/common/text.h"
#include "tools/dust/behind_log.h"
#include "tools/dust/connect.h"
#include "tools/dust/deadline.h"
#include "tools/dust/directory.h"
#include "tools/dust/query.h"
#include "tools/dust/subcommands.h"

/* Opens it, and waits until it is up to date. */
static int open_current(const struct request *r, const char *path, sqlite3 **db)
{
    int rv = open_to_read(r, path, r->stale, db);

    if (rv != EXIT_OK) {
        return rv;
    }
    deadline_begin(r, path, "no leader is known. To copy the data that this member has, add --stale");
    rv = sqlite3_exec(*db, "PRAGMA user_version", NULL, NULL, NULL);
    deadline_end();
    return rv == SQLITE_OK ? EXIT_OK : complain_sql(*db, path);
}

static int back_up_one(const struct request *r, const char *path, const char *dest, bool say)
{
    sqlite3 *db;
    int rv = open_current(r, path, &db);
    int completeness = rv == EXIT_OK ? behind_log_warn(db, path) : EXIT_OK;

    rv = rv == EXIT_OK ? copy_to(db, "backing up", dest, say) : rv;
    if (rv == EXIT_BUSY && db != NULL && !r->stale) {
        complain(EXIT_OK, "to copy the data that this member has, which may be out of date, add --stale");
    }
    sqlite3_close(db);
    return rv == EXIT_OK ? completeness : rv;
}

static bool is_copied(int rv)
{
    return rv == EXIT_OK || rv == EXIT_INCOMPLETE;
}

/* `row` has the name, the path and the state. */
static int back_up_row(const struct request *r, char **row, const char *partial)
{
    char dest[REAL_PATH_SIZE];
    struct err e;
    int rv;

    if (strcmp(row[2], "blocked") == 0) {
        return complain(
            EXIT_FAILED, "%s is blocked: another file has its path here. Back it up on another member", row[0]);
    }
    if (snprintf(dest, sizeof dest, "%s/%s", partial, row[0]) >= (int)sizeof dest) {
        return complain(EXIT_FAILED, "the path for the copy of %s is too long. Choose a shorter destination", row[0]);
    }
    directory_make_parents(dest);
    rv = back_up_one(r, row[1], dest, false);
    for (char *slash; is_copied(rv) && (slash = strrchr(dest + strlen(partial) + 1, '/')) != NULL;) {
        *slash = '\0';
        rv = folder_flush_parent(dest, &e) == DUST_OK ? rv : complain(EXIT_FAILED, "%s", e.text);
    }
    return rv;
}

static int copy_listed(const struct request *r, char **cells, int n, const char *dest)
{
    char partial[REAL_PATH_SIZE + 16];
    int rv = EXIT_OK, copied = 0;
    struct err e;

    snprintf(partial, sizeof partial, "%s.partial", dest);
    if (mkdir(partial, 0777) != 0) {
        return complain(EXIT_FAILED, "cannot create %s: %s. %s", partial, strerror(errno),
            errno == EEXIST ? "Remove it, if it is left from an earlier backup" : "Choose another destination");
    }
    for (int i = 1; i <= n && rv != EXIT_BUSY; i++) {
        int one = back_up_row(r, cells + (size_t)i * 3, partial);

        copied += is_copied(one);
        rv = !is_copied(one) || rv == EXIT_OK ? one : rv;
    }
    if (!is_copied(rv) && rmdir(partial) == 0) {
        return rv;
    }
    if (!is_copied(rv)) {
        return complain(rv, "the backup is incomplete: %s has %d of %d databases", partial, copied, n);
    }
    if (rename(partial, dest) != 0) {
        return complain(EXIT_FAILED, "cannot rename %s, which is complete, to %s: %s", partial, dest, strerror(errno));
    }
    if (folder_flush_parent(dest, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s", e.text);
    }
    print_line("%s: %d database%s", dest, n, n == 1 ? "" : "s");
    return rv;
}

static int back_up_all(const struct request *r, const char *dir, const char *given)
{
    static const char list[] =
        "SELECT name, path, state FROM temp.dust_databases WHERE state != 'importing' ORDER BY 1";
    char dest[REAL_PATH_SIZE], first[REAL_PATH_SIZE];
    char **cells = NULL;
    sqlite3 *db = NULL;
    int rv, completeness, n = 0;

    snprintf(dest, sizeof dest, "%s", given);
    for (size_t end = strlen(dest); end > 1 && dest[end - 1] == '/'; end--) {
        dest[end - 1] = '\0';
    }
    if (access(dest, F_OK) == 0) {
        return complain(EXIT_FAILED, "%s already exists and will not be overwritten. Choose another name", dest);
    }
    if (directory_member_above(dest, first)) {
        return complain(EXIT_FAILED,
            "%s is below a member's directory, where the copies would be imported. Choose a place outside it", dest);
    }
    rv = open_current(r, dir, &db);
    completeness = rv == EXIT_OK ? behind_log_warn(db, dir) : EXIT_OK; /* the list may lack a database */
    if (rv == EXIT_OK && sqlite3_get_table(db, list, &cells, &n, NULL, NULL) != SQLITE_OK) {
        rv = complain_sql(db, dir);
    }
    rv = rv == EXIT_OK ? copy_listed(r, cells, n, dest) : rv;
    sqlite3_free_table(cells);
    sqlite3_close(db);
    return rv == EXIT_OK ? completeness : rv;
}

int run_backup(struct request *r)
{
    int at = database_argument(r);
    const char *path = r->args[at], *dest = r->args[1 - at];

    return names_directory(path) ? back_up_all(r, path, dest) : back_up_one(r, path, dest, true);
}
