/* Failure cases
 *   - The archive is behind, so a text could match an older transaction, or a range end early: it waits, and then refuses.
 *   - A range has a gap, or transactions of several databases: it is refused. */
#include "tools/dust/changes/undo_choice.h"

#include <inttypes.h>
#include <stdlib.h>

#include "tools/dust/changes/undo_marks.h"
#include "tools/dust/cli/archive_library.h"
#include "tools/dust/cli/checkpoint_status.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/text.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/clock.h"
#include "vfs/util/typed.h"
#include "vfs/util/wall_clock.h"

#define ARCHIVE_LOOK_MS 200
#define QUIET_WAIT_MS 3000

/* ---- the command line ---- */

/* Checks that the command line chooses one transaction or one range, and passes a text on to the search. Returns an
 * exit code. */
static int read_flags(struct session *s)
{
    const struct request *r = s->request;
    const struct archive_settings *flags = s->versions.settings;
    struct restore_request *wanted = &s->versions.request;

    s->path = r->args[0];
    s->is_range = flags->since != NULL;
    if (s->is_range && r->n == 2) {
        return complain(EXIT_USAGE,
            "a text chooses one transaction, and --since all in a range: give only one of them. --table limits a "
            "range to one table, and --index, --at or --before ends it");
    }
    if (!s->is_range && (r->n == 2) + (wanted->wanted != WANTED_END) != 1) {
        return complain(EXIT_USAGE,
            "choose one transaction, either with --index N or with a part of its SQL, or a range with --since. `dust "
            "history` lists them");
    }
    if (r->n == 2) {
        wanted->wanted = WANTED_BEFORE;
        wanted->text = r->args[1];
    }
    if (wanted->wanted == WANTED_BEFORE && typed_is_blank(wanted->text)) {
        return complain(EXIT_USAGE, "the text of the statement is empty");
    }
    if (flags->applies && flags->prints_sql) {
        return complain(EXIT_USAGE, "--sql only prints the statements: leave out either it or --apply");
    }
    if (flags->tables.n > UNDO_TABLES_MAX) {
        return complain(EXIT_USAGE,
            "an undo takes at most %d tables. Run it again for the others, or leave out --table", UNDO_TABLES_MAX);
    }
    return EXIT_OK;
}

/* ---- the live database ---- */

static int refuse_store(const char *name)
{
    return complain(EXIT_FAILED,
        "%s holds the files of --files, whose changes cannot be undone. Get them from `dust restore` with --at or "
        "--index, and copy them to the machine that runs the program",
        name);
}

/* Reads the live database's version and name, and refuses a database that cannot be undone. Returns an exit code. */
static int read_head(struct session *s)
{
    const struct archive_api *api;
    struct err e;
    int rv = archive_library_api(&api);

    if (rv != EXIT_OK) {
        return rv;
    }
    if (is_checkpoint_only(s->db)) {
        return complain(EXIT_FAILED, "%s: run `dust undo` as a user who may write to the database", s->path);
    }

    /* A linearizable read makes sure that the member has the transaction, wherever that was written. */
    if (sqlite3_exec(s->db,
            "PRAGMA dust_consistency = linearizable; PRAGMA user_version; "
            "PRAGMA dust_consistency = local",
            NULL, NULL, NULL) != SQLITE_OK) {
        return complain_sql(s->db, s->path);
    }
    if (api->database_head(s->db, &s->live, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s: %s", s->path, e.text);
    }
    sqlite3_free(s->name);
    s->name = one_text(s->db, "SELECT dust_status('database')", NULL);
    return s->name != NULL && is_file_store(s->name) ? refuse_store(s->name) : EXIT_OK;
}

/* Opens the database at s->path, and reads its version. The previous connection is closed afterwards, because it may be
 * the one that keeps the member running. */
static int open_live(struct session *s)
{
    sqlite3 *previous = s->db;
    int rv = open_to_read(s->request, s->path, false, &s->db);

    sqlite3_close(previous);
    return rv == EXIT_OK ? read_head(s) : rv;
}

/* It takes over the path. */
static int switch_to(struct session *s, char *path)
{
    sqlite3_free(s->found_path);
    s->path = s->found_path = path;
    return open_live(s);
}

static int open_by_name(struct session *s, const char *name)
{
    char *path = one_text(s->db, "SELECT path FROM temp.dust_databases WHERE name = ?", name);

    if (path == NULL) {
        return complain(
            EXIT_FAILED, "the member has no database named %s. `dust databases %s` lists them", name, s->path);
    }
    return switch_to(s, path);
}

/* Switches to the live database that the transaction belongs to. It goes by the id, because the name may have
 * changed. */
static int open_database_of(struct session *s, const struct archived_transaction *t)
{
    char id[24], *path;
    int rv;

    snprintf(id, sizeof id, "%" PRIu64, t->database);
    path = one_text(s->db, "SELECT path FROM temp.dust_databases WHERE id = CAST(? AS INTEGER)", id);
    if (path == NULL) {
        return complain(EXIT_FAILED,
            "transaction %" PRIu64 " is of the database %s, which has been dropped. `dust restore` with --database "
            "brings it back",
            t->index, t->name);
    }
    rv = switch_to(s, path);
    if (rv == EXIT_OK && s->live.database != t->database) {
        return complain(EXIT_BUSY, "%s has just been renamed or replaced. Try again", s->path);
    }
    return rv;
}

/* Opens the databases that the command line names, and limits the search in the archive to them. Returns an exit
 * code. */
static int open_named(struct session *s)
{
    const struct selection *names = &s->versions.settings->databases;
    int rv = open_live(s);

    for (unsigned i = 0; rv == EXIT_OK && i < names->n; i++) {
        rv = open_by_name(s, names->items[i]);
    }
    s->is_any = names->n > 1 || (names->n == 0 && s->live.is_shared && names_directory(s->request->args[0]));
    s->only = (struct selection){{s->name}, s->live.is_shared && s->name != NULL};
    s->versions.request.databases = selection_or_null(s->is_any ? names : &s->only);
    s->versions.request.database_id = s->is_any ? NULL : &s->live.database;
    return rv;
}

/* ---- the archive ---- */

static uint64_t newest_index(const struct session *s)
{
    char *text = s->is_any ? one_text(s->db, "SELECT max(idx) FROM temp.dust_databases", NULL) : NULL;
    uint64_t index = text != NULL ? strtoull(text, NULL, 10) : 0;

    sqlite3_free(text);
    return index > s->live.index ? index : s->live.index;
}

/* Waits until the archive has all that the undo could mean, so that a text cannot match an older transaction instead.
 * Returns an exit code. */
static int await_archive(struct session *s)
{
    struct restore_request *wanted = &s->versions.request;
    uint64_t newest = newest_index(s);
    uint64_t needed = wanted->wanted == WANTED_INDEX && wanted->value < newest ? wanted->value : newest;
    uint64_t began = clock_ms();
    struct archive_end end;
    struct err e;

    for (bool has_told = false;; sqlite3_sleep(ARCHIVE_LOOK_MS)) {
        if (s->versions.module->find_end(&wanted->from, &s->live.cluster, &end, &e) != DUST_OK) {
            return archive_complain(wanted->from.url, &e);
        }

        /* The archive is also far enough if it ends with the live database's version. */
        if (end.index >= needed || (!s->is_any && vid_equal(&end.head, &s->live.id))) {
            wanted->generation = end.generation;
            return EXIT_OK;
        }
        if (clock_ms() - began >= (uint64_t)s->request->timeout_ms) {
            return complain(EXIT_BUSY,
                "the archive ends at index %" PRIu64 ", before %" PRIu64 ", so it may lack the transaction. Run `dust "
                "archive %s --archive %s --once`, and try again",
                end.index, needed, s->path, wanted->from.url);
        }
        if (!has_told && clock_ms() - began >= QUIET_WAIT_MS) {
            log_notice(
                "waiting for the archive, which ends at index %" PRIu64 ", to reach %" PRIu64, end.index, needed);
            has_told = true;
        }
    }
}

static int survey(struct session *s, const struct restore_request *r, enum wanted since, uint64_t value)
{
    struct err e;
    int rv = s->versions.module->survey(r, since, value, &s->span, &e);

    archive_clear_progress();
    return rv == DUST_OK ? EXIT_OK : archive_complain(r->from.url, &e);
}

/* ---- one transaction ---- */

/* Finds the one transaction in the archive, opens its database, and prints it. Returns an exit code. */
static int find_one(struct session *s)
{
    const struct archived_transaction *t = &s->versions.found.transaction;
    struct restore_request exact = s->versions.request;
    int rv = versions_find(&s->versions, true);

    if (rv == EXIT_OK && is_file_store(t->name)) {
        return refuse_store(t->name);
    }
    if (rv == EXIT_OK && s->is_any && exact.databases != NULL && !selection_has(exact.databases, t->name)) {
        return complain(
            EXIT_FAILED, "transaction %" PRIu64 " is of the database %s. Leave out --database", t->index, t->name);
    }
    if (rv == EXIT_OK && s->is_any && t->database != s->live.database) {
        rv = open_database_of(s, t);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    if (t->database != s->live.database) {
        return complain(EXIT_FAILED, "transaction %" PRIu64 " is of another database, %s. Name that one instead of %s",
            t->index, t->name[0] != '\0' ? t->name : "the member's first", s->path);
    }
    versions_print_transaction(
        &s->versions, s->versions.settings->prints_sql ? "-- Undo of transaction" : "Transaction");
    fflush(stdout);

    /* Survey it as a range of one, which also collects the later undos. */
    exact.wanted = WANTED_INDEX;
    exact.value = t->index;
    exact.database_id = &t->database;
    rv = survey(s, &exact, WANTED_INDEX, t->index - 1);
    s->span.first = s->span.last = *t; /* also if it changes no page */
    s->span.n = 1;
    return rv;
}

/* ---- a range ---- */

static void print_bound(const char *prefix, const char *which, const struct archived_transaction *t)
{
    char time[TIME_TEXT_SIZE];

    print_line("%s  %s %" PRIu64 ", at %s, on member %" PRIu64 "%s%s", prefix, which, t->index,
        time_text(t->time_us, time), t->member, t->sql[0] != '\0' ? ": " : "", t->sql);
}

/* Prints how many transactions the range has, its first and last one, and how many are batches or undos. */
static void print_range(const struct session *s)
{
    const char *prefix = s->versions.settings->prints_sql ? "-- " : "", *name = s->span.last.name;
    const struct span *span = &s->span;
    size_t undos = 0;

    print_line("%s%" PRIu64 " transaction%s%s%s after index %" PRIu64 ", up to and including %" PRIu64 ":", prefix,
        span->n, span->n == 1 ? "" : "s", name[0] != '\0' ? " in " : "", name, span->after, span->last.index);
    print_bound(prefix, "the first is", &span->first);
    print_bound(prefix, "the last is", &span->last);
    if (span->batches != 0) {
        print_line("%s  %" PRIu64 " of them %s several HTTP requests that were committed together", prefix,
            span->batches, span->batches == 1 ? "holds" : "hold");
    }
    while (undos < span->n_undos && span->undos[undos].index <= span->last.index) {
        undos++;
    }
    if (undos != 0) {
        print_line("%s  %zu of them %s", prefix, undos, undos == 1 ? "is itself an undo" : "are themselves undos");
    }
    fflush(stdout);
}

static int check_range(const struct span *span)
{
    if (span->gap_end != 0) {
        return complain(EXIT_FAILED,
            "the archive has a gap or damage in the range, which hides the transactions before index %" PRIu64
            ". Begin with --since %" PRIu64 ", or end before the gap, which `dust history` shows",
            span->gap_end, span->gap_end);
    }
    if (span->stranger.index != 0) {
        return complain(EXIT_USAGE,
            "the range has transactions of several databases, such as %s and %s. Choose one with --database",
            span->first.name[0] != '\0' ? span->first.name : "the member's first",
            span->stranger.name[0] != '\0' ? span->stranger.name : "the member's first");
    }
    return EXIT_OK;
}

static int find_range(struct session *s)
{
    struct versions *v = &s->versions;
    int rv = survey(s, &v->request, v->settings->since_kind, v->settings->since_value);

    if (rv == EXIT_OK) {
        rv = check_range(&s->span);
    }
    if (rv != EXIT_OK || s->span.n == 0) {
        return rv;
    }
    v->found = (struct found_transaction){.transaction = s->span.last, .generation = v->request.generation};
    print_range(s);
    return s->span.last.database != s->live.database ? open_database_of(s, &s->span.last) : EXIT_OK;
}

int undo_choose(struct session *s)
{
    int rv = read_flags(s);

    if (rv == EXIT_OK) {
        rv = open_named(s);
    }
    if (rv == EXIT_OK) {
        rv = await_archive(s);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    return s->is_range ? find_range(s) : find_one(s);
}

void undo_choice_free(struct session *s)
{
    free(s->span.undos);
    sqlite3_free(s->name);
    sqlite3_close(s->db);
    sqlite3_free(s->found_path);
}
