#include "tools/dust/import.h"

#include <dirent.h>
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/identity/database_name.h"
#include "tools/common/complain.h"
#include "tools/common/first_database.h"
#include "tools/common/importable.h"
#include "tools/common/member_path.h"
#include "tools/dust/connect.h"
#include "tools/dust/query.h"
#include "vfs/util/patterns.h"

static __thread bool is_opening;

bool import_is_opening(void)
{
    return is_opening;
}

__attribute__((format(printf, 2, 3))) static void say(const struct import *im, const char *format, ...)
{
    char line[2 * REAL_PATH_SIZE + ERR_TEXT_MAX];
    va_list args;

    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    im->log(line);
}

static bool has_ended(struct import *im)
{
    im->is_postponed = im->is_postponed || (im->is_stopped != NULL && im->is_stopped());
    return im->is_postponed;
}

static bool has_leader(const char *first)
{
    sqlite3 *db = NULL;
    bool is_known = open_to_hold(first, false, &db) == SQLITE_OK &&
                    sqlite3_exec(db, STALE, NULL, NULL, NULL) == SQLITE_OK &&
                    one_int(db, "SELECT dust_leader()", 0) != 0;

    sqlite3_close(db);
    return is_known;
}

void import_file(struct import *im, const char *path)
{
    char why[2 * ERR_TEXT_MAX];
    sqlite3 *db = NULL;
    int rc;

    if (has_ended(im) || !is_importable(path)) {
        return;
    }
    is_opening = true;
    rc = open_in_member(im->first, path, &db);
    is_opening = false;
    snprintf(why, sizeof why, "%s", sqlite3_errmsg(db));
    strip_extension_prefix(why);
    sqlite3_close(db);
    if (rc == SQLITE_OK) {
        im->n_imported++;
        say(im, "imported %s", path);
    } else if (!has_leader(im->first)) {
        im->is_postponed = true;
    } else {
        im->n_refused++;
        say(im, "warning: %s was not imported: %s", path, why);
    }
}

static void report_foreign(struct import *im, const char *path, const char *first)
{
    im->n_refused++;
    say(im,
        "warning: %s was not imported, because it is a member of another cluster. To merge them, run `dust leave %s` "
        "on each machine, keep the file on only one, and serve the directory again",
        path, first);
}

static bool is_skipped_directory(const char *path, const struct stat *st)
{
    size_t len = strlen(path);
    struct stat target;

    return S_ISLNK(st->st_mode)
               ? stat(path, &target) == 0 && S_ISDIR(target.st_mode)
               : S_ISDIR(st->st_mode) && len > 5 && strcmp(path + len - 5, "-dust") == 0 && !is_data_directory(path);
}

static void walk(struct import *im, const char *dir, int depth);

static void visit(struct import *im, const char *path, int depth)
{
    char first[REAL_PATH_SIZE], inside[REAL_PATH_SIZE + 16];
    struct stat st;

    if (lstat(path, &st) != 0) {
        return;
    }
    if (is_skipped_directory(path, &st)) {
        say(im, "warning: databases below %s are not replicated, because %s", path,
            S_ISLNK(st.st_mode) ? "it is a symbolic link" : "names that end in -dust are for data directories");
    }
    if (has_reserved_name(path)) {
        return;
    }
    snprintf(inside, sizeof inside, "%s/" DIRECTORY_MEMBER, path);
    if (S_ISDIR(st.st_mode) && is_member(inside) && strcmp(first_database(inside, first), im->first) != 0) {
        report_foreign(im, path, path);
    } else if (S_ISDIR(st.st_mode) && depth < 2 * DATABASE_DEPTH_MAX) { /* to report a file that is too deep */
        walk(im, path, depth + 1);
    } else if (S_ISREG(st.st_mode) && !is_member(path)) {
        import_file(im, path);
    } else if (S_ISREG(st.st_mode) && strcmp(first_database(path, first), im->first) != 0) {
        report_foreign(im, path, first);
    }
}

static int is_entry(const struct dirent *entry)
{
    return strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0;
}

/* The names are read first, because each import adds a data directory. */
static void walk(struct import *im, const char *dir, int depth)
{
    struct dirent **entries = NULL;
    int n = scandir(dir, &entries, is_entry, alphasort);
    char path[REAL_PATH_SIZE];

    if (n < 0 && strcmp(patterns_file_name(dir), "lost+found") != 0) {
        say(im, "warning: cannot look for databases in %s: %s", dir, strerror(errno));
    }
    for (int i = 0; i < n; i++) {
        if (!has_ended(im) &&
            snprintf(path, sizeof path, "%s/%s", dir[1] != '\0' ? dir : "", entries[i]->d_name) < (int)sizeof path) {
            visit(im, path, depth);
        }
        free(entries[i]);
    }
    free(entries);
}

void import_directory(struct import *im, const char *dir)
{
    char real[PATH_MAX];

    walk(im, realpath(dir, real) != NULL ? real : dir, 1);
}
