/* See connect.h. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/dust.h"
#include "ext/member/opener.h"
#include "ext/member/option_table.h"
#include "raft/identity/label.h"
#include "raft/identity/root.h"
#include "tools/dust/common/any_schema.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/file_uri.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/text.h"
#include "tools/dust/cli/checkpoint_status.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/deadline.h"
#include "tools/dust/cli/loose_copy.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/schema.h"
#include "vfs/file/other_members.h"

#define PLAIN_BUSY_MS 30000
#define LEADER_WAIT_MS 1500
#define LOCAL "PRAGMA dust_consistency = local" /* whatever level the member keeps */
#define CURRENT "PRAGMA dust_consistency = current"
#define OWN_LEVEL_SIZE 64
#define LEADER_LOOK_MS 20
#define COMMIT_WAIT_MIN_MS 1000 /* --timeout 0 means not to wait for a lock, but every commit takes some time */
#define NO_ANSWER "no leader is known, or the leader or the member's host process does not answer"

bool stands_for_member(const char *argument)
{
    char named[REAL_PATH_SIZE];

    return is_member(database_named(argument, named));
}

bool looks_like_path(const char *argument)
{
    return strpbrk(argument, " \t\n;(") == NULL && strpbrk(argument, "./") != NULL;
}

int database_argument(const struct request *r)
{
    if (r->n != 2 || stands_for_member(r->args[1])) {
        return r->n - 1;
    }
    return stands_for_member(r->args[0]) || (r->command->id == COMMAND_SQL && strcmp(r->args[1], "-") == 0) ||
                   (r->command->id == COMMAND_SQL && looks_like_path(r->args[0]) && !looks_like_path(r->args[1]))
               ? 0
               : 1;
}

void print_stays(const char *path)
{
    if (names_directory(path)) {
        print_line("The member runs only while a program has one of its databases open. To keep it running, run `dust "
                   "serve %s`.", path);
        return;
    }
    print_line("The member runs only while a program has the database open. Open %s in your program, or run `dust serve %s`.", path, path);
}

enum opener dust_opener = OPENER_COMMAND;

void connect_only_to_read(void)
{
    static const char *const changing[] = {"DUST_BIND", "DUST_ADVERTISE", "DUST_JOIN", "DUST_BOOTSTRAP_EXPECT", "DUST_REFETCH"};

    dust_opener = OPENER_READER;
    for (size_t i = 0; i < sizeof changing / sizeof changing[0]; i++) {
        unsetenv(changing[i]);
    }
}

/* Only a member answers the PRAGMA. */
static bool is_plain(sqlite3 *db)
{
    char *level = one_text(db, "PRAGMA dust_consistency", NULL);
    bool has_level = level != NULL;

    sqlite3_free(level);
    return !has_level && !is_checkpoint_only(db);
}

static bool was_removed(sqlite3 *db)
{
    return one_int(db, "SELECT dust_status('removed')", 0) != 0;
}

/* Each reads, so that what is wrong is known. The first does not load the schema, which may be out of date. */
static char *read_first(const struct request *r, sqlite3 *db)
{
    return one_text(db, r->only_reads ? "PRAGMA user_version" : "SELECT dust_id() FROM temp.pragma_user_version", NULL);
}

static int opened(const struct request *r, const char *path, const char *level, int rc, sqlite3 **db)
{
    bool is_open = rc == SQLITE_OK;
    char *id = NULL;

    if (is_open) {
        sqlite3_busy_timeout(*db, r->timeout_ms);
        if (r->own_level != NULL && (id = one_text(*db, "PRAGMA dust_consistency", NULL)) != NULL) {
            snprintf(r->own_level, OWN_LEVEL_SIZE, "PRAGMA dust_consistency = %s", id);
            sqlite3_free(id);
        }
        if (r->own_level == NULL || r->command->id == COMMAND_ARCHIVE || r->command->id == COMMAND_FILES) {
            sqlite3_file_control(*db, "main", FCNTL_NO_READ_LEASE, NULL);
        }
        if (level != NULL) {
            sqlite3_exec(*db, level, NULL, NULL, NULL);
        }
        if (dust_opener == OPENER_READER && r->own_level == NULL && is_plain(*db)) {
            sqlite3_close(*db);
            *db = NULL;
            return complain(EXIT_FAILED,
                "%s is not its member's database: it was replaced, or has not been imported yet. Put the right file "
                "back, or run `dust serve` to take this one",
                path);
        }
        if (r->own_level == NULL) { /* not for a user's SQL */
            schema_ignore_errors(*db);
        }
        id = read_first(r, *db);
        if (id == NULL && sqlite3_errcode(*db) == SQLITE_CANTOPEN && r->command->id == COMMAND_LEAVE) {
            sqlite3_exec(*db, STALE, NULL, NULL, NULL); /* a removed member leaves with what it has */
            id = read_first(r, *db);
        }
        rc = id != NULL ? SQLITE_OK : sqlite3_errcode(*db);
    }
    if (id == NULL) {
        rc = is_open ? complain_sql(*db, path) : complain_open(*db, path);
        sqlite3_close(*db);
        *db = NULL;
        return rc != EXIT_OK ? rc : EXIT_FAILED;
    }
    sqlite3_free(id);
    if (r->own_level == NULL) {
        schema_warn_of_errors(*db, path);
    }
    return EXIT_OK;
}

static void append_parameter(sqlite3_str *s, const char *name, const char *value)
{
    if (value != NULL) {
        sqlite3_str_appendf(s, "&%s=", name);
        file_uri_append(s, value);
    }
}

static bool is_link(const char *path)
{
    struct stat st;

    return lstat(path, &st) == 0 && S_ISLNK(st.st_mode);
}

/* If DIR/.member joins a cluster whose first database has another name, it becomes a link, and has to be opened again. */
static int open_following(const char *path, const char *name, int flags, sqlite3 **db)
{
    bool may_become_link = is_directory_member(path) && !is_link(path);
    int rc = sqlite3_open_v2(name, db, flags, "dust");

    if (rc != SQLITE_OK && may_become_link && is_link(path)) {
        sqlite3_close(*db);
        rc = sqlite3_open_v2(name, db, flags, "dust");
    }
    return rc;
}

/* Returns SQLite's code. */
static int open_with_parameters(const struct request *r, const char *path, const char *role, sqlite3 **db)
{
    bool may_create = (r->bind != NULL || r->member != NULL) && dust_opener != OPENER_READER;
    int create = may_create ? SQLITE_OPEN_CREATE : 0, rc = SQLITE_NOMEM;
    sqlite3_str *s = sqlite3_str_new(NULL);
    char *uri;

    *db = NULL;
    sqlite3_str_appendall(s, "file:");
    file_uri_append(s, path);
    sqlite3_str_appendall(s, "?vfs=dust");
    for (size_t i = 0; i < option_count; i++) {
        append_parameter(s, option_table[i].name, strcmp(option_table[i].name, "role") == 0 ? role : r->values[i]);
    }
    append_parameter(s, "refetch", r->refetch ? "1" : NULL);
    append_parameter(s, "member", r->member);
    uri = sqlite3_str_finish(s);
    if (uri != NULL) {
        rc = open_following(path, uri, SQLITE_OPEN_READWRITE | SQLITE_OPEN_URI | create, db);
    }
    sqlite3_free(uri);
    return rc;
}

static int open_by_uri(const struct request *r, const char *path, const char *role, const char *level, sqlite3 **db)
{
    *db = NULL;
    if (dust_register() != SQLITE_OK) {
        return complain(EXIT_FAILED, CANNOT_REGISTER);
    }
    return opened(r, path, level, open_with_parameters(r, path, role, db), db);
}

/* A file that blocks a database has no data directory, so only the member above it can tell. */
static bool blocks_database(const char *path)
{
    char first[REAL_PATH_SIZE], name[REAL_PATH_SIZE], *id = NULL;
    sqlite3 *db = NULL;
    bool is_listed;

    if (access(path, F_OK) != 0 || !member_responsible_for(path, first) || !root_is_fixed(first) ||
        !name_in_member(first, path, name)) {
        return false;
    }
    connect_only_to_read();
    if (dust_register() == SQLITE_OK && open_with_parameters(&(struct request){0}, first, "later", &db) == SQLITE_OK) {
        sqlite3_exec(db, STALE, NULL, NULL, NULL);
        id = one_text(db, "SELECT id FROM temp.dust_databases WHERE name = ?", name);
    }
    is_listed = id != NULL;
    sqlite3_free(id);
    sqlite3_close(db);
    return is_listed;
}

static int complain_no_member(const struct request *r, const char *path)
{
    char first[REAL_PATH_SIZE];

    if (loose_copy_is(path)) {
        return loose_copy_complain(EXIT_NO_MEMBER, path);
    }
    if (names_directory(path)) {
        return complain(EXIT_NO_MEMBER,
            members_in_directory(path, first) > 1
                ? "'%s' has members of several clusters. Name one of their databases"
                : "'%s' is not a member of a cluster. Check the path, or create a member with `dust serve` and --bind",
            path);
    }
    if (blocks_database(path)) {
        return complain(EXIT_NO_MEMBER,
            "'%s' is blocked: this file is not the cluster's database of that name. To set it aside and use the "
            "cluster's, run `dust refetch %s`. To make it the content on all members, run `dust adopt %s`",
            path, path, path);
    }
    if (directory_member_above(path, first)) {
        return complain(EXIT_NO_MEMBER,
            "'%s' is not a database of the member that holds its directory. `dust databases` lists those, and a "
            "write with `dust sql` creates or imports one",
            path);
    }
    if (access(path, F_OK) != 0) {
        return complain(EXIT_NO_MEMBER,
            "'%s' is not a member of a cluster: %s. Check the path%s, or create a member with `dust start` or `dust join`",
            path, strerror(errno), r->n > 1 ? " (the database is the last argument)" : "");
    }
    if (has_marks(path, false) && !has_marks(path, true)) {
        return complain(EXIT_NO_MEMBER,
            "'%s' is not a member of a cluster: it is a copy of a member's database. Run `dust recover %s NEW.db` to make a "
            "plain database from it. If the member's own file was renamed, rename its state directory to %s-dust instead",
            path, path, path);
    }
    return complain(EXIT_NO_MEMBER,
        "'%s' is not a member of a cluster: it has no state directory %s-dust. Run `dust start` to make it the first member "
        "of a new cluster",
        path, path);
}

/* --timeout also limits how long a commit waits for a majority. */
static void limit_commits(const struct request *r)
{
    unsigned ms = r->timeout_ms > COMMIT_WAIT_MIN_MS ? (unsigned)r->timeout_ms : COMMIT_WAIT_MIN_MS;
    unsigned max = option_named("timeout")->max;
    char text[16];

    if (r->timeout_given) {
        snprintf(text, sizeof text, "%u", ms < max ? ms : max);
        setenv("DUST_TIMEOUT", text, 1);
    }
}

/* One that is a member's. Its role is "later": this process ends soon, and others are not to wait for the vote of a member that is
 * gone then. */
static int open_at(const struct request *r, const char *argument, const char *level, sqlite3 **db)
{
    char named[REAL_PATH_SIZE];
    const char *path = database_named(argument, named);
    int rv;

    *db = NULL;
    if (r->member == NULL && !is_member(path)) {
        return complain_no_member(r, argument);
    }
    limit_commits(r);
    if (r->refetch) { /* it has a time limit of its own, after which it puts the file back */
        dust_opener = OPENER_READER; /* an only member must not start over instead */
    } else {
        deadline_begin(r, path, NO_ANSWER);
    }
    rv = open_by_uri(r, path, "later", level, db);
    deadline_end();
    return rv;
}

const char *member_argument(const char *argument, char *out)
{
    return label_exists(real_path(argument, out)) ? first_database(argument, out) : argument;
}

int connect_member(const struct request *r, const char *path, sqlite3 **db)
{
    char first[REAL_PATH_SIZE];

    return open_at(r, r->member != NULL ? path : member_argument(path, first), LOCAL, db);
}

/* A member that has just been started, by us perhaps, hears of its leader soon, or of none. */
static bool leader_known(const struct request *r, sqlite3 *db)
{
    for (int waited = 0;; waited += LEADER_LOOK_MS) {
        char *leader = one_text(db, "SELECT dust_leader()", NULL);

        sqlite3_free(leader);
        if (leader != NULL || waited >= LEADER_WAIT_MS || waited >= r->timeout_ms) {
            return leader != NULL;
        }
        sqlite3_sleep(LEADER_LOOK_MS);
    }
}

static int give_up(sqlite3 **db, const char *path)
{
    int rv = complain_sql(*db, path);

    sqlite3_close(*db);
    *db = NULL;
    return rv;
}

/* A level that the member keeps is for its programs. It must not make a backup of old data look current. */
static bool ignores_kept_level(const struct request *r)
{
    return r->command->id == COMMAND_BACKUP && r->values[option_named("consistency") - option_table] == NULL;
}

int open_to_read(const struct request *r, const char *path, bool may_be_stale, sqlite3 **db)
{
    struct request reading = *r;
    char own_level[OWN_LEVEL_SIZE] = LOCAL;
    bool confirm;
    int rv;

    reading.only_reads = true;
    reading.own_level = own_level;
    rv = open_at(&reading, path, STALE, db);
    if (rv != EXIT_OK) {
        return rv;
    }
    if (ignores_kept_level(r)) {
        snprintf(own_level, sizeof own_level, CURRENT);
    }
    if (is_checkpoint_only(*db)) {
        if (!r->stale && sqlite3_exec(*db, own_level, NULL, NULL, NULL) != SQLITE_OK) {
            return give_up(db, path);
        }
        log_notice("%s: this user may not write to the member, and sees it as of its last checkpoint", path);
        return EXIT_OK;
    }
    if (dust_opener == OPENER_READER && is_plain(*db)) {
        log_warning("%s is read as a plain file. The cluster takes it when it is written to", path);
        return EXIT_OK;
    }
    /* With a leader, one read waits until a member that has just been started has caught up. Whether the data is current is left to
     * each statement, because those that show the status need no majority. */
    confirm = leader_known(r, *db) || was_removed(*db);
    sqlite3_exec(*db, strcmp(own_level, CURRENT) == 0 ? LOCAL : own_level, NULL, NULL, NULL);
    sqlite3_busy_timeout(*db, may_be_stale ? 0 : r->timeout_ms);
    if (!may_be_stale) {
        deadline_begin(r, path, NO_ANSWER);
    }
    rv = confirm ? sqlite3_exec(*db, "PRAGMA user_version", NULL, NULL, NULL) : SQLITE_OK;
    deadline_end();

    /* On a removed member, a user's SQL may call dust_leave(), which reads nothing. */
    if (rv != SQLITE_OK && !may_be_stale && !(r->command->id == COMMAND_SQL && rv == SQLITE_CANTOPEN)) {
        return give_up(db, path);
    }
    sqlite3_busy_timeout(*db, r->timeout_ms);
    sqlite3_exec(*db, r->stale ? STALE : own_level, NULL, NULL, NULL);
    return EXIT_OK;
}

int open_to_look(const struct request *r, const char *path, sqlite3 **db)
{
    int rv = open_at(r, path, STALE, db);

    if (rv == EXIT_OK && is_checkpoint_only(*db)) {
        log_notice("%s: this user may not write to the member, and sees only what its files say", path);
    } else if (rv == EXIT_OK && !leader_known(r, *db)) {
        char *why = one_text(*db, "SELECT value FROM temp.dust_status WHERE name = 'failure'", NULL);

        log_notice("%s: %s", path,
            why != NULL ? why
                        : "this member knows no leader, so its information may be out of date. Check that a majority of "
                          "the voters is running and reachable");
        sqlite3_free(why);
    }
    return rv;
}

int open_plain(const char *path, sqlite3 **db)
{
    if (sqlite3_open_v2(path, db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, "unix") != SQLITE_OK) {
        return give_up(db, path);
    }
    sqlite3_busy_timeout(*db, PLAIN_BUSY_MS);
    return EXIT_OK;
}

int open_running(const struct request *r, const char *path, sqlite3 **db)
{
    return open_at(r, path, STALE, db);
}

int open_new(const struct request *r, const char *path, sqlite3 **db)
{
    return open_by_uri(r, path, r->role, LOCAL, db);
}

int open_to_serve(const struct request *r, const char *path, sqlite3 **db)
{
    return open_by_uri(r, path, r->role, STALE, db);
}

/* Passes on the result of an open. */
static int without_read_lease(int rc, sqlite3 **db)
{
    if (rc == SQLITE_OK) {
        sqlite3_file_control(*db, "main", FCNTL_NO_READ_LEASE, NULL);
    }
    return rc;
}

int open_to_hold(const char *path, bool may_create, sqlite3 **db)
{
    return without_read_lease(open_following(path, path, SQLITE_OPEN_READWRITE | (may_create ? SQLITE_OPEN_CREATE : 0), db), db);
}

int open_in_member(const char *first, const char *path, sqlite3 **db)
{
    return without_read_lease(open_with_parameters(&(struct request){.member = first}, path, NULL, db), db);
}
