/* Each entry of the list is a mark, a path and a NUL. */
#include "tools/run/paused_databases.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/dust/connect.h"
#include "tools/dust/query.h"
#include "vfs/util/data_dir.h"
#include "vfs/util/ownership.h"
#include "vfs/util/sync_names.h"

#define LIST_FILE SYNC_FILE_PREFIX "paused.databases"
#define PRESENT ' '
#define MISSING '-'

static FILE *open_list(const char *first, int flags)
{
    int fd = ownership_open(DATA_FILE(first, LIST_FILE), flags | O_RDWR | O_NOFOLLOW | O_CLOEXEC);

    return fd >= 0 ? fdopen(fd, "r+") : NULL;
}

/* Goes through the pause's list of databases, and marks in place each one whose file has been deleted. */
void paused_databases_mark_missing(const char *first)
{
    FILE *list = open_list(first, 0);
    char *entry = NULL;
    size_t room = 0;
    off_t at = 0;

    if (list == NULL) {
        return;
    }
    for (ssize_t n; (n = getdelim(&entry, &room, '\0', list)) > 1; at += n) {
        if (access(entry + 1, F_OK) != 0 && errno == ENOENT) {
            (void)!pwrite(fileno(list), &(char){MISSING}, 1, at);
        }
    }
    free(entry);
    fclose(list);
}

/* Drops the databases that the list marks as missing. It spares a blocked one, which has a new file of the operator's
 * by now that `dust resume` adopts. */
static void drop_marked(sqlite3 *db, FILE *list)
{
    static const char drop[] = "SELECT dust_drop(name) FROM temp.dust_databases WHERE path = ? AND state != 'blocked'";
    char *entry = NULL;
    size_t room = 0;

    while (getdelim(&entry, &room, '\0', list) > 1) {
        char *answer = entry[0] == MISSING ? one_text(db, drop, entry + 1) : NULL;

        if (answer != NULL) {
            log_notice("dropped %s, because it was deleted during the pause", entry + 1);
        }
        sqlite3_free(answer);
    }
    free(entry);
}

/* Rewrites the list with the member's added databases whose files are here. */
static void list_databases(sqlite3 *db, FILE *list)
{
    sqlite3_stmt *row = NULL;

    sqlite3_prepare_v2(
        db, "SELECT path FROM temp.dust_databases WHERE id != 0 AND state IN ('awake', 'asleep')", -1, &row, NULL);
    (void)fseek(list, 0, SEEK_SET);
    (void)!ftruncate(fileno(list), 0);
    while (sqlite3_step(row) == SQLITE_ROW) {
        const char *path = (const char *)sqlite3_column_text(row, 0);

        if (path != NULL && !is_file_store(path) && access(path, F_OK) == 0) {
            fprintf(list, "%c%s%c", PRESENT, path, '\0');
        }
    }
    sqlite3_finalize(row);
}

void paused_databases_settle(const char *first)
{
    FILE *list = open_list(first, O_CREAT);
    sqlite3 *db = NULL;

    if (list == NULL) {
        return;
    }
    if (open_to_hold(first, false, &db) == SQLITE_OK) {
        drop_marked(db, list);
        list_databases(db, list);
    }
    sqlite3_close(db);
    fclose(list);
}

void paused_databases_forget(const char *first)
{
    unlink(DATA_FILE(first, LIST_FILE));
}
