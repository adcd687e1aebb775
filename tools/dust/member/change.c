/* What changes a cluster: start, join, remove, promote, demote, transfer, leave; and makes a key for one. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "raft/identity/key.h"
#include "raft/util/smallfile.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/outside_record.h"
#include "tools/dust/common/text.h"
#include "tools/dust/host/archiving.h"
#include "tools/dust/member/before_leave.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/deadline.h"
#include "tools/dust/cli/directory.h"
#include "tools/dust/host/import.h"
#include "tools/dust/cli/member_id.h"
#include "tools/dust/cli/progress.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/restore/recovered.h"
#include "tools/dust/restore/restored.h"
#include "tools/dust/cli/stream_names.h"
#include "tools/dust/member/subcommands.h"
#include "vfs/util/clock.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/typed.h"

#define SHARED_UPLOAD_MS 4500U /* if other members archive too */
#define LAG_KNOWN_MS 500u
#define ARCHIVE_LOOK_MS 50
#define NOT_CONFIRMED "the cluster has not confirmed the change, which may still take effect"

/* If the database was deleted or replaced, the library decides whether a new member may take the old one's place. */
static int prepare_new(const struct request *r, char path[REAL_PATH_SIZE])
{
    const char *name = r->args[0];
    int rv = directory_prepare(r, path);

    return rv == EXIT_OK && is_member(path) && (has_marks(path, false) || strcmp(path, name) != 0)
               ? complain(EXIT_FAILED, "%s is already a member of a cluster (%s-dust exists). To run it, use `dust serve %s`",
                     name, path, name)
               : rv;
}

static int import_all(sqlite3 *db, const char *dir)
{
    struct import im = {.first = sqlite3_db_filename(db, "main"), .log = log_beside_program};

    import_directory(&im, dir);
    return im.n_refused == 0 && !im.is_postponed
               ? EXIT_OK
               : complain(EXIT_FAILED, "not every file in %s was imported. `dust serve %s` tries again", dir, dir);
}

static int made(sqlite3 *db, const char *path)
{
    int rv = print_answer(
        db, "SELECT printf('%s is member %d, at %s, %s.', ?, id, address, role) FROM temp.dust_members WHERE is_self", path);

    if (rv == EXIT_OK) {
        print_stays(path);
    }
    return rv == EXIT_OK && names_directory(path) ? import_all(db, path) : rv;
}

int run_start(struct request *r)
{
    char path[REAL_PATH_SIZE];
    sqlite3 *db;
    int rv = prepare_new(r, path);

    if (rv == EXIT_OK && r->bind == NULL) {
        rv = complain(EXIT_USAGE, "`dust start` needs the address to listen on, for example --bind 127.0.0.1:4001");
    }
    if (rv == EXIT_OK) {
        rv = recovered_prepare(r, path, NULL, log_beside_program);
    }
    if (rv == EXIT_OK) {
        rv = open_new(r, path, &db);
    }
    if (rv == EXIT_OK) {
        rv = restore_add_databases(sqlite3_db_filename(db, "main"));
        rv = rv == EXIT_OK ? made(db, r->args[0]) : rv;
        sqlite3_close(db);
    }
    return rv;
}

/* A member that replaces a spare or a standby has inherited that role. */
static void print_later_role(sqlite3 *db, bool asks_for_vote)
{
    if (one_int(db, "SELECT count(*) FROM temp.dust_status WHERE name = 'promotion'", 1) != 0) {
        printf("It becomes a voter when it is next opened.\n");
    } else if (asks_for_vote) {
        log_warning("--role has no effect, because the member has the role of the one that it replaces. If the cluster needs "
            "another voter, run `dust promote %lld`",
            (long long)one_int(db, "SELECT dust_id()", 0));
    }
}

int run_join(struct request *r)
{
    bool asks_for_vote = r->role != NULL;
    struct progress *p;
    char path[REAL_PATH_SIZE];
    sqlite3 *db;
    int rv = prepare_new(r, path);

    if (rv == EXIT_OK && (r->bind == NULL || r->join == NULL)) {
        rv = complain(EXIT_USAGE, "`dust join` needs --bind HOST:PORT (the address to listen on) and --join HOST:PORT "
                                  "(the address of an existing member)");
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    if (r->role == NULL || strcmp(r->role, "voter") == 0) {
        r->role = "later"; /* this process ends, and a cluster of one would wait for the vote of a member that is down */
    }
    p = progress_begin_logged("joining", path, 0);
    rv = open_new(r, path, &db);
    progress_end(p);
    if (rv == EXIT_OK) {
        rv = made(db, r->args[0]);
        if (rv == EXIT_OK && strcmp(r->role, "later") == 0) {
            print_later_role(db, asks_for_vote);
        }
        sqlite3_close(db);
    }
    return rv;
}

/* ---- by id ---- */

/* more: the arguments after the id, as SQL. done: what is then so of the member. */
static int change(const struct request *r, const char *function, const char *more, const char *done)
{
    int at = database_argument(r);
    char sql[160], id[24];
    uint64_t member;
    sqlite3 *db;
    int rv = member_id_check(r->args[1 - at]);

    if (rv == EXIT_OK) {
        rv = connect_member(r, r->args[at], &db);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    rv = member_id_find(db, r->args[1 - at], &member);
    if (rv == EXIT_OK && r->lock != NULL) {
        rv = move_lock(r, r->args[at], member);
    } else if (rv == EXIT_OK) {
        snprintf(id, sizeof id, "%llu", (unsigned long long)member);
        snprintf(sql, sizeof sql, "SELECT printf('Member %%d %s.', %s(CAST(? AS INTEGER)%s))", done, function, more);
        deadline_begin(r, r->args[at], NOT_CONFIRMED);
        rv = print_answer(db, sql, id);
        deadline_end();
    }
    sqlite3_close(db);
    return rv;
}

int run_remove(struct request *r)
{
    return change(r, "dust_remove", "", "was removed from the cluster");
}

int run_promote(struct request *r)
{
    return change(r, "dust_promote", "", "is now a voter");
}

int run_demote(struct request *r)
{
    if (r->new_role == NULL || typed_is(r->new_role, "standby")) {
        return change(r, "dust_demote", "", "is now a standby");
    }
    if (typed_is(r->new_role, "spare")) {
        return change(r, "dust_demote", ", 'spare'", "is now a spare");
    }
    return complain(
        EXIT_USAGE, "invalid --role '%s': expected standby or spare. `dust promote` makes a voter", r->new_role);
}

int run_transfer(struct request *r)
{
    return change(r, "dust_transfer", "", "is taking over as the leader");
}

/* `index` may be that of an entry which is no transaction, so a lag of 0 counts too, once the archiver has had time to look. */
static bool are_archives_behind(sqlite3 *db, int64_t index, uint64_t waited_ms)
{
    char sql[200];

    snprintf(sql, sizeof sql,
        "SELECT count(*) FROM temp.dust_archives WHERE state = 'starting' OR "
        "(ifnull(archived_index, 0) < %lld AND (lag_ms > 0 OR %d))",
        (long long)index, waited_ms < LAG_KNOWN_MS);
    return one_int(db, sql, 0) != 0;
}

/* The log goes with the member, and with it what its archivers have not uploaded yet. */
static int await_archives(const struct request *r, sqlite3 *db)
{
    bool others_archive =
        one_int(db, "SELECT count(archive_lag_ms) FROM temp.dust_health WHERE id != dust_id()", 0) != 0;
    uint64_t most_ms = others_archive ? SHARED_UPLOAD_MS : LAST_UPLOAD_MS;
    uint64_t began = clock_ms(), limit_ms = (uint64_t)r->timeout_ms < most_ms ? (uint64_t)r->timeout_ms : most_ms;
    int64_t index = one_int(db, "SELECT dust_index()", 0);

    while (are_archives_behind(db, index, clock_ms() - began)) {
        if (clock_ms() - began > limit_ms + LAG_KNOWN_MS) {
            log_warning("the last transactions are not in every archive. Keep the database file, or check that another "
                "member archives them");
            return others_archive ? EXIT_OK : EXIT_INCOMPLETE;
        }
        sqlite3_sleep(ARCHIVE_LOOK_MS);
    }
    return EXIT_OK;
}

/* A host process ends when its member has left, and may do so before its answer is out. */
static int leave(sqlite3 *db)
{
    const char *dir = DATA_DIR(sqlite3_db_filename(db, "main"));
    bool had_dir = access(dir, F_OK) == 0;
    char *answer = one_text(db, "SELECT dust_leave()", NULL);
    bool is_unanswered = answer == NULL && strstr(sqlite3_errmsg(db), "exited during the call") != NULL;

    if (answer == NULL && !(is_unanswered && had_dir && access(dir, F_OK) != 0)) {
        return complain_sql(db, NULL);
    }
    print_line("%s", answer != NULL ? answer : "left the cluster: the file is a plain database again");
    sqlite3_free(answer);
    return EXIT_OK;
}

int run_leave(struct request *r)
{
    char first[REAL_PATH_SIZE];
    sqlite3 *db;
    int rv = connect_member(r, r->args[0], &db);

    first_database_named(r->args[0], first);
    if (rv == EXIT_OK && before_leave(r, db) != EXIT_OK) {
        sqlite3_close(db);
        return EXIT_FAILED;
    }
    if (rv == EXIT_OK) {
        int archived = await_archives(r, db);

        /* A host process limits its own wait, and must not be interrupted while it converts the file. */
        if (r->timeout_given && one_int(db, "SELECT value FROM temp.dust_status WHERE name = 'host_pid'", 0) != getpid()) {
            deadline_begin(r, r->args[0], NOT_CONFIRMED);
        }
        rv = leave(db);
        if (rv == EXIT_OK) {
            outside_record_forget(first);
        }
        rv = rv == EXIT_OK ? archived : rv;
        deadline_end();
        sqlite3_close(db);
    }
    return rv;
}

/* ---- keys ---- */

int run_key(struct request *r)
{
    const char *file = r->n != 0 && !stream_is_named(r->args[0]) ? r->args[0] : NULL;
    char line[KEY_LINE_MAX], hint[KEY_HINT_TEXT];
    struct keys keys;
    struct err e;
    int rv = key_make(line, &e);

    if (rv == DUST_OK && file != NULL) {
        rv = smallfile_make(file, line, strlen(line), &e);
    }
    if (rv == DUST_OK) {
        rv = keys_parse(line, strlen(line), "the key", &keys, &e);
    }
    if (rv != DUST_OK) {
        return complain(EXIT_FAILED, "%s", e.text);
    }
    if (file == NULL) {
        fputs(line, stdout);
    } else {
        print_line("Wrote a new key to %s (fingerprint %s).", file, key_hint(&keys, 0, hint));
        print_line("Copy the file to the other machines over a secure channel.");
        print_line("To use it as the cluster key, give it to each member with --keyfile %s, or with keyfile=%s in its URI.",
            file, file);
        print_line("To encrypt an archive with it, pass --archive-key %s, and keep a copy away from the cluster.", file);
    }
    return EXIT_OK;
}
