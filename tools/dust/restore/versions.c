#include "tools/dust/restore/versions.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/changes/diff/objects.h"
#include "tools/dust/cli/archive_library.h"
#include "tools/dust/cli/stop.h"
#include "tools/dust/cli/temporary.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/text.h"
#include "vfs/util/wall_clock.h"

static char directory[PATH_MAX];

static void remove_directory(void)
{
    restored_discard(directory);
}

/* While it is blocked, a write to a closed pipe fails, and the signal waits. */
static void mask_sigpipe(int how)
{
    sigset_t set;

    sigemptyset(&set);
    sigaddset(&set, SIGPIPE);
    pthread_sigmask(how, &set, NULL);
}

/* Loads the archive library, and turns the flags into the request with which versions are restored. */
int versions_begin(const struct request *r, const char *url, struct versions *v)
{
    int rv = archive_settings_read(r, &v->settings);

    if (rv == EXIT_OK) {
        rv = archive_library_load(&url, 1, &v->module);
    }
    if (rv == EXIT_OK) {
        const struct archive_settings *s = v->settings;

        v->request = (struct restore_request){
            .from = {url, &s->archiver.keys, {(uint32_t)r->timeout_ms, archive_warn_of_wait}},
            .wanted = s->wanted,
            .value = s->value,
            .text = s->before,
            .generation = (unsigned)s->generation,
            .databases = selection_or_null(&s->databases),
            .mode = 0600,
            .say = say_nothing,
            .warn = archive_warn,
            .progress = archive_show_progress,
        };
    }
    return rv;
}

void versions_end(void)
{
    if (directory[0] != '\0') {
        remove_directory();
        mask_sigpipe(SIG_UNBLOCK);
    }
}

/* Runs a subcommand's work once for each database of a range, under a heading with its name. */
int versions_for_each_database(struct archive_settings *s, int (*run)(void *ctx), void *ctx)
{
    const struct selection all = s->databases;
    int rv = EXIT_OK;

    if (s->since == NULL || all.n <= 1) {
        return run(ctx);
    }
    if (s->prints_sql || s->wanted == WANTED_BEFORE) {
        return complain(EXIT_USAGE, "with %s, a range is of one database. Run this for each --database",
            s->prints_sql ? "--sql" : "--before");
    }
    for (unsigned i = 0; rv == EXIT_OK && i < all.n; i++) {
        s->databases = (struct selection){{all.items[i]}, 1};
        if (!s->prints_json) {
            print_line("%s:", all.items[i]);
        }
        rv = run(ctx);
    }
    s->databases = all;
    return rv;
}

int versions_find(struct versions *v, bool is_exact)
{
    const struct found_transaction *f = &v->found;
    struct err e;

    if (v->module->find(&v->request, is_exact, &v->found, &e) != DUST_OK) {
        return archive_complain(v->request.from.url, &e);
    }
    archive_clear_progress();
    if (f->earlier_matches != 0) {
        log_warning("the text matches at least %" PRIu64 " transactions. The newest, %" PRIu64 ", is taken; the one "
                    "before it is %" PRIu64 ". `dust history --grep` lists all, and --index chooses one",
            f->earlier_matches + 1, f->transaction.index, f->earlier_match);
    }
    return EXIT_OK;
}

/* Creates the private directory for the restored versions, and arranges its removal if a signal ends the command. */
int versions_make_directory(struct versions *v)
{
    const char *parent = temporary_directory();

    signal(SIGXFSZ, SIG_IGN); /* a limit on the size of files becomes an error like a full disk */

    /* A closed pipe must not end the process before the directory is removed. versions_end() lets the signal in. */
    mask_sigpipe(SIG_BLOCK);
    snprintf(directory, sizeof directory, "%s%s/dust-XXXXXX", parent[0] == '/' ? "" : "./", parent);
    stop_before_ending(remove_directory);
    if (mkdtemp(directory) == NULL) {
        directory[0] = '\0';
        return complain(
            EXIT_FAILED, "cannot create a directory in %s: %s. Set TMPDIR to another one", parent, strerror(errno));
    }
    v->dir = directory;
    return EXIT_OK;
}

/* Restores the transaction's database at one point, as version `which`. *out gets its file, or NULL if it did not exist
 * there. Returns an exit code. */
static int restore_one(struct versions *v, int which, enum wanted wanted, uint64_t value, const char **out)
{
    struct restore_request request = v->request;
    char work[PATH_MAX + 16], *path = v->paths[which];
    struct restored restored;
    struct err e;
    int rv;

    snprintf(path, RESTORED_PATH_SIZE, "%s/version-%d", directory, which);
    snprintf(work, sizeof work, "%s/work-%d", directory, which);
    request.wanted = wanted;
    request.value = value;
    request.generation = v->found.generation;
    request.databases = NULL;
    request.database_id = &v->found.transaction.database;
    request.path = path;
    request.work = work;
    rv = v->module->restore(&request, &restored, &e);
    archive_clear_progress();

    /* From an archive of several databases, the file is in the work directory, under its id. */
    if (rv == DUST_OK && restored.n != 0) {
        snprintf(path, RESTORED_PATH_SIZE, "%s/%" PRIu64, work, restored.files[0].id);
        free(restored.files);
    }
    if (rv == DUST_FULL) {
        err_add(&e, ". Set TMPDIR to a directory with room for two copies of the database");
    }
    *out = rv == DUST_OK ? path : NULL;
    return rv == DUST_OK || rv == DUST_VOID ? EXIT_OK : archive_complain(request.from.url, &e);
}

int versions_restore(struct versions *v, enum wanted first, uint64_t first_value, uint64_t last)
{
    int rv = versions_make_directory(v);

    if (rv == EXIT_OK) {
        rv = restore_one(v, 0, first, first_value, &v->before);
    }
    if (rv == EXIT_OK) {
        rv = restore_one(v, 1, WANTED_INDEX, last, &v->after);
    }
    if (rv == EXIT_OK && v->after == NULL) {
        return complain(EXIT_FAILED, "the database does not exist at index %" PRIu64, last);
    }
    return rv;
}

static bool has_table(const struct db_objects *all, const char *name)
{
    const struct db_object *o = objects_find(all, name);

    return o != NULL && o->kind != KIND_INDEX;
}

/* Fails if --table names a table that neither of the two restored versions has. */
int versions_check_tables(const struct versions *v, struct err *e)
{
    const struct selection *tables = &v->settings->tables;
    struct db_objects before = {.at = NULL}, after = {.at = NULL};
    int rv = objects_read(v->before, &before, e);

    if (rv == DUST_OK) {
        rv = objects_read(v->after, &after, e);
    }
    for (unsigned i = 0; rv == DUST_OK && i < tables->n; i++) {
        if (!has_table(&before, tables->items[i]) && !has_table(&after, tables->items[i])) {
            rv = err_set(e, DUST_NOTFOUND,
                "there is no table %s at that point. Without --table, all changed tables are listed", tables->items[i]);
        }
    }
    objects_free(&before);
    objects_free(&after);
    return rv;
}

void versions_print_transaction(const struct versions *v, const char *prefix)
{
    const struct archived_transaction *t = &v->found.transaction;
    char time[TIME_TEXT_SIZE], generation[32] = "";

    if (v->found.generation != 1) {
        snprintf(generation, sizeof generation, " of generation %u", v->found.generation);
    }
    print_line("%s %" PRIu64 "%s%s%s, at %s, on member %" PRIu64 "%s%s", prefix, t->index, generation,
        t->name[0] != '\0' ? " in " : "", t->name, time_text(t->time_us, time), t->member,
        t->sql[0] != '\0' ? ": " : "", t->sql);
}
