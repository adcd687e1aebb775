/* See connect.h. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ext/dust.h"
#include "ext/member/option_table.h"
#include "tools/common/complain.h"
#include "tools/common/member_path.h"
#include "tools/common/text.h"
#include "tools/dust/checkpoint_status.h"
#include "tools/dust/connect.h"
#include "tools/dust/deadline.h"
#include "tools/dust/query.h"
#include "tools/dust/schema.h"

#define LEADER_WAIT_MS 1500
#define LOCAL "PRAGMA dust_consistency = local" /* whatever level the member keeps */
#define OWN_LEVEL_SIZE 64
#define LEADER_LOOK_MS 20
#define COMMIT_WAIT_MIN_MS 1000 /* --timeout 0 means not to wait for a lock, but every commit takes some time */
#define NO_ANSWER "no leader is known, or the leader or the member's host process does not answer"

int database_argument(const struct request *r)
{
    return r->n == 2 && is_member(r->args[0]) && !is_member(r->args[1]) ? 0 : r->n - 1;
}

void print_stays(const char *path)
{
    print_line("The member runs only while a program has the database open. Open %s in your program, or run `dust serve %s`.", path, path);
}

static int opened(const struct request *r, const char *path, const char *level, int rc, sqlite3 **db)
{
    char *id = NULL;

    if (rc == SQLITE_OK) {
        sqlite3_busy_timeout(*db, r->timeout_ms);
        if (r->own_level != NULL && (id = one_text(*db, "PRAGMA dust_consistency", NULL)) != NULL) {
            snprintf(r->own_level, OWN_LEVEL_SIZE, "PRAGMA dust_consistency = %s", id);
            sqlite3_free(id);
        }
        if (level != NULL) {
            sqlite3_exec(*db, level, NULL, NULL, NULL);
        }
        if (r->own_level == NULL) { /* not for a user's SQL */
            schema_ignore_errors(*db);
        }
        /* Each reads, so that what is wrong is known. The first does not load the schema, which may be out of date. */
        id = one_text(*db,
            r->only_reads ? "PRAGMA user_version" : "SELECT dust_id() FROM temp.pragma_user_version", NULL);
        rc = id != NULL ? SQLITE_OK : sqlite3_errcode(*db);
    }
    if (id == NULL) {
        rc = *db != NULL ? complain_sql(*db, path) : complain(EXIT_FAILED, "out of memory");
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

/* A file name in a URI: everything but letters, digits and a few signs as %XX. */
static void append_escaped(sqlite3_str *s, const char *text)
{
    for (; *text != '\0'; text++) {
        unsigned char c = (unsigned char)*text;

        if ((c >= '0' && c <= '9') || (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z') || strchr("/._-,:", c) != NULL) {
            sqlite3_str_appendchar(s, 1, (char)c);
        } else {
            sqlite3_str_appendf(s, "%%%02X", c);
        }
    }
}

static void append_parameter(sqlite3_str *s, const char *name, const char *value)
{
    if (value != NULL) {
        sqlite3_str_appendf(s, "&%s=", name);
        append_escaped(s, value);
    }
}

static int open_by_uri(const struct request *r, const char *path, const char *role, const char *level, sqlite3 **db)
{
    sqlite3_str *s = sqlite3_str_new(NULL);
    char *uri;
    int rv;

    *db = NULL;
    if (dust_register() != SQLITE_OK) {
        return complain(EXIT_FAILED, CANNOT_REGISTER);
    }
    sqlite3_str_appendall(s, "file:");
    append_escaped(s, path);
    sqlite3_str_appendall(s, "?vfs=dust");
    for (size_t i = 0; i < option_count; i++) {
        append_parameter(s, option_table[i].name, strcmp(option_table[i].name, "role") == 0 ? role : r->values[i]);
    }
    append_parameter(s, "refetch", r->refetch ? "1" : NULL);
    uri = sqlite3_str_finish(s);
    if (uri == NULL) {
        return complain(EXIT_FAILED, "out of memory");
    }
    rv = opened(r, path, level,
        sqlite3_open_v2(uri, db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_URI | (r->bind != NULL ? SQLITE_OPEN_CREATE : 0), NULL), db);
    sqlite3_free(uri);
    return rv;
}

static int complain_no_member(const struct request *r, const char *path)
{
    if (access(path, F_OK) != 0) {
        return complain(EXIT_NO_MEMBER,
            "'%s' is not a member of a cluster: %s. Check the path%s, or create a member with `dust start` or `dust join`",
            path, strerror(errno), r->n > 1 ? " (the database is the last argument)" : "");
    }
    if (has_marks(path, false) && !has_marks(path, true)) {
        return complain(EXIT_NO_MEMBER,
            "'%s' is not a member of a cluster: it is a copy of a member's database. Run `dust recover %s NEW.db` to make a "
            "plain database from it. If the member's own file was renamed, rename its data directory to %s-dust instead",
            path, path, path);
    }
    return complain(EXIT_NO_MEMBER,
        "'%s' is not a member of a cluster: it has no data directory %s-dust. Run `dust start` to make it the first member "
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
static int open_at(const struct request *r, const char *path, const char *level, sqlite3 **db)
{
    int rv;

    *db = NULL;
    if (!is_member(path)) {
        return complain_no_member(r, path);
    }
    limit_commits(r);
    deadline_begin(r, path, NO_ANSWER);
    rv = open_by_uri(r, path, "later", level, db);
    deadline_end();
    return rv;
}

int open_member(const struct request *r, const char *path, sqlite3 **db)
{
    return open_at(r, path, LOCAL, db);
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
    if (is_checkpoint_only(*db)) {
        complain(EXIT_OK, "%s: this user may not write to the member, and sees it as of its last checkpoint", path);
        return EXIT_OK;
    }
    /* With a leader, one ordinary read waits until a member that has just been started has caught up. */
    confirm = leader_known(r, *db);
    sqlite3_exec(*db, own_level, NULL, NULL, NULL);
    sqlite3_busy_timeout(*db, may_be_stale ? 0 : r->timeout_ms);
    if (!may_be_stale) {
        deadline_begin(r, path, NO_ANSWER);
    }
    rv = confirm ? sqlite3_exec(*db, "PRAGMA user_version", NULL, NULL, NULL) : SQLITE_OK;
    deadline_end();
    if (rv != SQLITE_OK && !may_be_stale) {
        rv = complain_sql(*db, path);
        sqlite3_close(*db);
        *db = NULL;
        return rv;
    }
    sqlite3_busy_timeout(*db, r->timeout_ms);
    if (r->stale) {
        sqlite3_exec(*db, STALE, NULL, NULL, NULL);
    }
    return EXIT_OK;
}

int open_to_look(const struct request *r, const char *path, sqlite3 **db)
{
    int rv = open_at(r, path, STALE, db);

    if (rv == EXIT_OK && is_checkpoint_only(*db)) {
        complain(EXIT_OK, "%s: this user may not write to the member, and sees only what its files say", path);
    } else if (rv == EXIT_OK && !leader_known(r, *db)) {
        char *why = one_text(*db, "SELECT value FROM temp.dust_status WHERE name = 'failure'", NULL);

        complain(EXIT_OK, "%s: %s", path,
            why != NULL ? why
                        : "this member knows no leader, so its information may be out of date. Check that a majority of "
                          "the voters is running and reachable");
        sqlite3_free(why);
    }
    return rv;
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

int open_to_hold(const char *path, bool may_create, sqlite3 **db)
{
    return sqlite3_open_v2(path, db, SQLITE_OPEN_READWRITE | (may_create ? SQLITE_OPEN_CREATE : 0), "dust");
}
