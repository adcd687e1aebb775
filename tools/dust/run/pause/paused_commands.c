#include "tools/dust/run/pause/paused_commands.h"

#include <errno.h>
#include <fcntl.h>

#include "ext/util/folder.h"
#include "raft/databases/file_copy.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/destination.h"
#include "tools/dust/cli/directory.h"
#include "tools/dust/cli/flag_table.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/cli/unfinished.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/put_back.h"
#include "tools/dust/common/sync_status.h"
#include "tools/dust/common/text.h"
#include "tools/dust/restore/backup_point.h"
#include "tools/dust/restore/saved_owners.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/overlap.h"
#include "tools/dust/run/pause/left_databases.h"
#include "tools/dust/run/pause/paused_directory.h"
#include "tools/dust/run/pause/reopen.h"
#include "vfs/util/file_rights.h"
#include "vfs/util/text_match.h"
#include "vfs/util/tree.h"

#define NEED_DATABASES "drop rename adopt refetch bench undo"
#define NAME_A_MEMBER "status ready doctor members databases remove promote demote transfer pause resume leave"
#define START_NO_MEMBER "run recover restore setup key verify completion"

/* ---- dust backup ---- */

/* Copies through SQLite, since a migration may be writing to the file. */
static int copy_database(const char *path, const char *to)
{
    sqlite3 *db = NULL;
    int rv = open_plain(path, &db);

    if (rv == EXIT_OK) {
        rv = backup_point_copy(db, to);
    }
    sqlite3_close(db);
    return rv;
}

struct tree_copy {
    const char *from;
    char to[PAUSE_PATH_SIZE];
    int n_databases;
};

static bool is_left_out(const char *path)
{
    const char *name = patterns_file_name(path);
    char database[PAUSE_PATH_SIZE];

    snprintf(database, sizeof database, "%.*s", (int)names_without_journal(path), path);
    return paused_is_state(path) || is_data_directory(path) || strcmp(name, SET_ASIDE_NAME) == 0 ||
           strcmp(name, FORMER_CONTENT_DIR) == 0 || (strcmp(database, path) != 0 && paused_is_database(database));
}

/* Creates the copy of one entry. Returns false with errno. */
static bool create_copy(struct tree_copy *c, const char *path, enum tree_kind kind, const char *to)
{
    char other[2 * PAUSE_PATH_SIZE] = "";

    if (kind == TREE_LINK) {
        return readlink(path, other, sizeof other - 1) > 0 && symlink(other, to) == 0;
    }
    if (kind != TREE_FILE) {
        return kind == TREE_DIRECTORY && mkdir(to, S_IRWXU) == 0;
    }
    if (paused_is_database(path)) {
        c->n_databases++;
        return copy_database(path, to) == EXIT_OK;
    }
    snprintf(other, sizeof other, "%s/" PARTIAL_NAME, c->to);
    return file_copy(path, other, to, NULL) == DUST_OK;
}

static enum tree_step copy_entry(void *copy, const char *path, enum tree_kind kind)
{
    struct tree_copy *c = copy;
    char to[2 * PAUSE_PATH_SIZE];
    struct stat st;

    if (is_left_out(path) || lstat(path, &st) != 0 || (kind == TREE_FILE && !S_ISREG(st.st_mode))) {
        return TREE_NEXT;
    }
    snprintf(to, sizeof to, "%s%s", c->to, path + strlen(c->from));
    if (!create_copy(c, path, kind, to) || folder_flush_parent(to, NULL) != DUST_OK) {
        complain(EXIT_FAILED, "cannot copy %s: %s. %s is incomplete", path, strerror(errno), c->to);
        return TREE_STOP;
    }
    if (kind == TREE_LINK) {
        (void)!lchown(to, st.st_uid, st.st_gid);
    } else {
        file_rights_copy(path, to, 0);
    }
    (void)utimensat(AT_FDCWD, to, (struct timespec[]){st.st_atim, st.st_mtim}, AT_SYMLINK_NOFOLLOW);
    return TREE_ENTER;
}

/* Copies the directories of --files that lie elsewhere, to where an ordinary backup has them. Returns false after a failure. */
static bool copy_other_directories(struct tree_copy *c, const char *directory)
{
    struct sync_summary replicated;
    char first[PAUSE_PATH_SIZE], *rest;
    bool is_copied = true;

    snprintf(first, sizeof first, "%s/" DIRECTORY_MEMBER, directory);
    replicated = sync_status_sum(first);
    rest = replicated.directories;
    if (rest[0] == '\0') {
        log_warning("`dust run` is stopped, so this copy lacks any directories of --files outside %s", directory);
    }
    for (const char *path; is_copied && (path = strsep(&rest, "\n")) != NULL;) {
        struct tree_copy other = *c;
        char *end = other.to + strlen(other.to);

        if (path[0] == '\0' || path_is_at_or_below(path, directory)) {
            continue;
        }
        for (snprintf(first, sizeof first, "%s", directory); !path_is_below(path, first); *strrchr(first, '/') = '\0') {
            end += strlen(strncat(end, "/parent", (size_t)(other.to + sizeof other.to - end - 1)));
        }
        snprintf(end, (size_t)(other.to + sizeof other.to - end), "%s/", path + strlen(first));
        directory_make_parents(other.to);
        other.from = path;
        is_copied = !tree_walk(path, UINT_MAX, copy_entry, &other);
        log_notice("the files of %s are in %s of the copy. Put them back yourself", path, other.to + strlen(c->to) + 1);
    }
    return is_copied;
}

/* The copy stays private, and gets its name when it is complete. */
static int copy_directory(const char *directory, const char *given)
{
    struct tree_copy c = {.from = directory};
    char dest[REAL_PATH_SIZE], first[REAL_PATH_SIZE];
    int length = (int)strlen(given);
    struct err e;

    while (length > 1 && given[length - 1] == '/') {
        length--;
    }
    snprintf(dest, sizeof dest, "%.*s", length, given);
    snprintf(c.to, sizeof c.to, "%s.partial", dest);
    if (overlap_check_backup(first_database_named(directory, first), unfinished_destination(given), &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s", e.text);
    }
    if (access(dest, F_OK) == 0 || mkdir(c.to, S_IRWXU) != 0) {
        return complain(EXIT_FAILED, "cannot create %s. Choose a new name outside the member's directory", dest);
    }
    if (tree_walk(directory, UINT_MAX, copy_entry, &c) || !copy_other_directories(&c, directory)) {
        return EXIT_FAILED;
    }
    if (rename(c.to, dest) != 0 || folder_flush_parent(dest, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "cannot rename %s, which is complete, to %s: %s", c.to, dest, strerror(errno));
    }
    saved_owners_copy(directory, destination_real_path(dest, first), SAVED_FOR_WRITERS);
    print_line("%s: %d database%s, and the other files", dest, c.n_databases, c.n_databases == 1 ? "" : "s");
    return EXIT_OK;
}

static int back_up(const char *directory, const char *path, const char *dest)
{
    int rv;

    if (names_directory(path)) {
        return copy_directory(directory, dest);
    }
    rv = copy_database(path, dest);
    if (rv == EXIT_OK) {
        saved_owners_copy(path, destination_real_path(dest, (char[REAL_PATH_SIZE]){0}), SAVED_FOR_WRITERS);
        log_warning("this copy lacks the other files. Back up the member's directory");
    }
    return rv;
}

/* ---- any subcommand ---- */

/* Finds the paused member whose directory or database the argument names. */
static bool find_paused(const struct request *r, const char *argument, char first[REAL_PATH_SIZE])
{
    if (access(argument, F_OK) != 0) {
        return false;
    }
    if (!is_member(first_database_named(argument, first)) && !directory_member_above(argument, first)) {
        return false;
    }
    if (r->command->id == COMMAND_EXEC) { /* a job's member would repair the directory by halves */
        left_databases_check(first, NULL);
    }
    return pause_record_exists(first) || (ready_host_pid(first) == 0 && put_back_is_found(first));
}

static int look_at_argument(const struct request *r, int i, const char *first, char *directory)
{
    bool is_running = ready_host_pid(first) != 0;
    struct err e;

    if (!command_is_among(r->command, "resume doctor") && !is_running &&
        (pause_state_is_suspect(first) || put_back_is_found(first))) {
        return complain(EXIT_FAILED, SUSPECT_STATE_TEXT, directory, directory);
    }
    if (!command_is_among(r->command, "resume doctor") && reopen_before_start(first, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s", e.text);
    }
    if (command_is_among(r->command, NEED_DATABASES) || (r->command->id == COMMAND_LEAVE && is_running)) {
        return complain(
            EXIT_FAILED, "%s is paused, so its databases are plain files. Run `dust resume` first", directory);
    }
    if (r->command->id == COMMAND_LEAVE) {
        log_warning("the changes of this pause stay on this machine. Any other members go on without them");
    }
    if (r->command->id == COMMAND_BACKUP && !is_member(r->args[i]) && pause_keep_open(first)) {
        return back_up(directory, r->args[i], r->args[1 - i]);
    }

    /* A database that is handed out has no label that would lead to its member. */
    if (command_is_among(r->command, NAME_A_MEMBER)) {
        r->args[i] = directory;
    }
    return COMMAND_GOES_ON;
}

int paused_commands_look(const struct request *r)
{
    int n_paths = r->command->id == COMMAND_EXEC ? 1 : r->n;
    static char directory[REAL_PATH_SIZE];
    char first[REAL_PATH_SIZE];

    for (int i = 0; i < n_paths && !command_is_among(r->command, START_NO_MEMBER); i++) {
        if (find_paused(r, r->args[i], first)) {
            return look_at_argument(r, i, first, (char *)names_directory_of(first, directory));
        }
    }
    return COMMAND_GOES_ON;
}
