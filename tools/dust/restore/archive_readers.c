/* `dust restore` from an archive, `dust history` and `dust verify`. */
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "ext/util/folder.h"
#include "raft/util/address_input.h"
#include "tools/dust/cli/archive_library.h"
#include "tools/dust/cli/archive_settings.h"
#include "tools/dust/cli/stop.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/restore/archive_readers.h"
#include "tools/dust/restore/one_file.h"
#include "tools/dust/restore/port_keeper.h"
#include "tools/dust/restore/saved_files.h"
#include "tools/dust/restore/subcommands.h"
#include "tools/dust/restore/table_history.h"
#include "vfs/paths/sync_names.h"

static const struct archive_module *restoring; /* for abandon() */
static char work[RESTORED_PATH_SIZE];

static int prepare(const struct request *r, const struct archive_module **module, struct archive_settings **settings)
{
    const char *url = r->args[0];
    int rv = archive_settings_read(r, settings);

    return rv == EXIT_OK ? archive_library_load(&url, 1, module) : rv;
}

static struct reader reader_for(const struct request *r, const struct archive_settings *settings)
{
    return (struct reader){r->args[0], &settings->archiver.keys, {(uint32_t)r->timeout_ms, archive_warn_of_wait}};
}

int restore_keep_programs_away(const char *path, bool is_restoring)
{
    const struct archive_api *api;
    char real[REAL_PATH_SIZE];
    struct err e;
    int rv = archive_library_api(&api);

    if (rv == EXIT_OK && !is_restoring) {
        api->restoring_end(real_path(path, real));
    } else if (rv == EXIT_OK && api->restoring_begin(real_path(path, real), false, &e) != DUST_OK) {
        rv = complain(EXIT_FAILED, "%s", e.text);
    }
    return rv;
}

bool is_archive_url(const char *text)
{
    size_t n = strspn(text, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789+.-");
    struct stat st;

    return n != 0 && strncmp(text + n, "://", 3) == 0 && stat(text, &st) != 0;
}

/* Refuses a missing or bad key for the new cluster. A restore can take long, so these usual reasons for which the
 * cluster would not start are found first. */
static int check_new_cluster(const struct request *r)
{
    struct address address;
    struct keys keys;
    struct err e;

    if (r->bind == NULL) {
        return EXIT_OK;
    }
    if (r->keyfile != NULL) {
        return keys_read(r->keyfile, &keys, &e) == DUST_OK ? EXIT_OK : complain(EXIT_FAILED, "%s", e.text);
    }
    if (address_read(r->bind, &address, &e) == DUST_OK && !address.is_name && !address_is_loopback(&address)) {
        return complain(EXIT_FAILED,
            "%s is not a loopback address, so the cluster needs a key. Create one with `dust key FILE`, and add "
            "--keyfile FILE",
            r->bind);
    }
    return EXIT_OK;
}

static void abandon(void)
{
    restoring->abandon_restore();
    restored_abandon(work);
}

/* Moves the restored databases from the work directory to `path`: as a file if one was chosen, or else as a directory.
 * Returns an exit code. */
static int place(const struct request *r, const struct restore_request *request, const struct restored *restored,
    const char *path, struct restore_outcome *out)
{
    bool is_one = request->databases != NULL && request->databases->n == 1;
    struct err e;
    int rv = is_one ? restored_to_file(restored, work, path, &e)
                    : restored_to_directory(restored, work, path, r->bind != NULL, &out->files_status, &e);

    restored_discard(work);
    if (rv == DUST_OK && !is_one) {
        out->is_directory = true;

        /* The count for the user leaves out a directory's first database and the stores of --files. */
        out->databases = restored->n - (strcmp(restored->files[0].name, DIRECTORY_MEMBER) == 0);
        for (size_t i = 0; i < restored->n; i++) {
            out->databases -= is_file_store(restored->files[i].name);
        }
        snprintf(out->first, sizeof out->first, "%s/%s", path, restored->files[0].name);
    }
    return rv == DUST_OK ? EXIT_OK : complain(EXIT_FAILED, "%s", e.text);
}

/* Without its stores, would the member have a single database? */
static bool is_one_with_files(const struct restored *restored)
{
    size_t n_stores = 0;

    for (size_t i = 1; i < restored->n; i++) {
        n_stores += is_file_store(restored->files[i].name);
    }
    return n_stores != 0 && n_stores + 1 == restored->n && !is_directory_member(restored->files[0].name);
}

/* Puts the only database at `path`, and its stores and their files into its companion (saved_files.h). Returns an exit
 * code. */
static int place_with_companion(const struct restored *restored, const char *path)
{
    char companion[RESTORED_PATH_SIZE];
    int rv = companion_create(path, companion);
    struct err e;

    if (rv == EXIT_OK && restored_to_companion(restored, work, companion, &e) != DUST_OK) {
        rv = complain(EXIT_FAILED, "%s", e.text);
    }

    /* The database comes last, so that an interrupted restore can be repeated. */
    if (rv == EXIT_OK) {
        rv = saved_files_export(companion);
        if (restored_to_file(restored, work, path, &e) != DUST_OK) {
            rv = complain(EXIT_FAILED, "%s", e.text);
        }
    }
    restored_discard(work);
    return rv;
}

static void choose_point(
    const struct request *r, const struct archive_settings *settings, struct restore_request *request)
{
    request->from = reader_for(r, settings);
    request->wanted = settings->wanted;
    request->value = settings->value;
    request->text = settings->before;
    request->databases = selection_or_null(&settings->databases);
    request->generation = (unsigned)settings->generation;
    request->progress = archive_show_progress;
}

static void go_before_range(const struct archive_settings *settings, struct restore_request *request)
{
    if (settings->wanted != WANTED_END) {
        archive_warn(
            "this restores the state before the range, so what was written after its end is left out too. `dust undo` "
            "keeps that");
    }
    request->wanted = settings->since_kind;
    request->value = settings->since_value;
}

/* Runs `dust restore` from an archive: has the library restore the databases, and then puts them in place. */
int restore_from_archive(const struct request *r, const char *path, const char *beside, struct restore_outcome *out)
{
    struct restore_request request = {
        .force = r->force, .work = work, .mode = 0600, .say = archive_say, .warn = archive_warn};
    struct archive_settings *settings;
    struct restored restored;
    struct err e;
    int rv = prepare(r, &restoring, &settings);

    if (rv == EXIT_OK) {
        rv = check_new_cluster(r);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    if (settings->databases.n > 1 && r->bind != NULL) {
        return complain(EXIT_USAGE, "--bind (DUST_BIND) begins a cluster with one database or with all. Restore "
                                    "without it, and run `dust start` on the directory");
    }

    /* A single database can be written straight to `path`, unless that is an existing directory. */
    request.path = strcmp(path, beside) == 0 ? path : NULL;
    if ((request.path != NULL || settings->databases.n == 1) && folder_check_new(path, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s", e.text);
    }
    choose_point(r, settings, &request);
    if (settings->since != NULL) {
        go_before_range(settings, &request);
    }
    restored_take_back(beside);
    restored_choose_work(beside, work);
    signal(SIGXFSZ, SIG_IGN); /* a limit on the size of files becomes an error like a full disk */
    stop_before_ending(abandon);

    /* Answer at the new member's address meanwhile, so that a liveness probe does not kill a long restore. */
    port_keeper_start(r->bind);
    rv = restoring->restore(&request, &restored, &e);
    port_keeper_stop();
    archive_clear_progress();
    if (rv != DUST_OK) {
        return archive_complain(r->args[0], &e);
    }
    if (restored.n != 0 && restored_adapt_owners(&restored, work, &e) != DUST_OK) {
        restored_discard(work);
        free(restored.files);
        return complain(EXIT_FAILED, "%s", e.text);
    }
    if (request.databases != NULL) {
        restored.cluster = (struct vid){{0}}; /* a part must not go on in the archive of the whole */
    }

    /* Without files in the list, the library has written the only database to `path` itself. */
    if (request.databases == NULL && is_one_with_files(&restored) && !names_directory(r->args[1])) {
        rv = place_with_companion(&restored, path);
    } else {
        rv = restored.n != 0 ? place(r, &request, &restored, path, out) : EXIT_OK;
    }
    free(restored.files);
    return rv;
}

/* Runs `dust history`: turns the flags into a request, and lists a file's versions, a table's changes or all
 * transactions. */
int run_history(struct request *r)
{
    struct history_request request = {
        .end = {.force = true, .warn = archive_warn}, .json = r->json, .warn = archive_warn};
    const struct archive_module *module;
    struct archive_settings *settings;
    struct err e;
    int rv = prepare(r, &module, &settings);

    if (rv != EXIT_OK) {
        return rv;
    }
    r->json = false; /* the library prints the whole array */
    choose_point(r, settings, &request.end);
    request.end.progress = show_nothing; /* progress would mix with the rows */
    request.texts = selection_or_null(&settings->texts);
    if (settings->since_kind == WANTED_TIME) {
        request.since_us = settings->since_value;
    } else if (settings->since != NULL) {
        request.after_index = &settings->since_value;
    }
    if (settings->file != NULL) {
        bool is_database = false;

        rv = one_file_history(r, &request, &is_database);

        /* A path that turns out to be a database is listed below, as with --database. */
        if (!is_database) {
            return rv;
        }
        request.end.databases = &settings->databases;
    }
    if (settings->tables.n != 0) {
        return table_history_run(r, &request);
    }
    return module->history(&request, &e) == DUST_OK ? EXIT_OK : archive_complain(r->args[0], &e);
}

int run_verify(struct request *r)
{
    const struct archive_module *module;
    struct archive_settings *settings;
    struct reader reader;
    struct err e;
    int rv = prepare(r, &module, &settings);

    if (rv != EXIT_OK) {
        return rv;
    }
    reader = reader_for(r, settings);
    rv = module->verify(&reader, archive_show_progress, &e);
    archive_clear_progress();
    return rv == DUST_OK ? EXIT_OK : archive_complain(r->args[0], &e);
}
