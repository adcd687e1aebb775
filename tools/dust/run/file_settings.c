#include "tools/dust/run/file_settings.h"

#include <stdio.h>
#include <stdlib.h>

#include "raft/identity/user_key.h"
#include "tools/dust/cli/flags.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/local_files.h"
#include "tools/dust/common/shell_word.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/overlap.h"
#include "vfs/paths/data_scope.h"
#include "vfs/util/url.h"

/* Refuses flags of --files that would have no effect. Their variables are not refused, because they may be meant for
 * another `dust run` in the same container. */
static int check_flags(const struct request *r)
{
    const char *other = flags_given(r, "--files-exclude") != NULL ? "--files-exclude" : "--files-max";

    if (r->files.n == 0 && r->data == NULL && flags_given(r, other) != NULL) {
        return complain(EXIT_USAGE, "%s has no effect without --files. Add --files DIR", other);
    }
    if (r->files.n == 0 || r->lock != NULL) {
        return EXIT_OK;
    }
    if (flags_given(r, "--files") != NULL) {
        return complain(
            EXIT_USAGE, "--files needs --lock NAME, because only one copy of the program may write the files");
    }
    log_warning("DUST_FILES has no effect without --lock NAME: this `dust run` replicates no files");
    return EXIT_OK;
}

/* Excludes the files with secrets and the local archives from replication. Keys must not reach an archive, and an
 * archive must not be stored in itself. */
static void add_local_paths(struct sync_settings *settings, const struct plan *host)
{
    const struct request *r = host->request;
    char user_key[PATH_MAX], archive[PATH_MAX];
    const char *const paths[] = {r->keyfile, user_key_path(user_key) ? user_key : NULL, flags_given(r, "--archive-key"),
        getenv("DUST_ARCHIVE_KEY"), host->http.auth, host->http.cert, host->http.key};

    for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++) {
        sync_settings_add_local_path(settings, paths[i]);
    }
    for (unsigned i = 0; i < r->n_urls; i++) {
        if (url_local_path(r->urls[i], archive, sizeof archive)) {
            sync_settings_add_local_path(settings, archive);
        }
    }
}

static void name_member(struct sync_settings *settings, const char *member)
{
    char first[REAL_PATH_SIZE], *word;

    snprintf(settings->first, sizeof settings->first, "%s", first_database(member, first));
    names_directory_of(settings->first, settings->base);
    word = shell_word(is_directory_member(settings->first) ? settings->base : settings->first);
    snprintf(settings->shown, sizeof settings->shown, "%s", word != NULL ? word : "DIR");
    sqlite3_free(word);
}

/* Adds the directory of --data and those of --files to the settings. */
static int add_directories(struct sync_settings *settings, const struct request *r, struct err *e)
{
    int rv = r->data != NULL ? sync_settings_add_data_directory(settings, r->data, e) : DUST_OK;
    char path[PATH_MAX];

    for (unsigned i = 0; i < r->files.n && rv == DUST_OK; i++) {
        bool is_resolved = sync_resolve_path(r->files.items[i], path);

        /* Skip what --data covers already, because a container's DUST_FILES may still name it. */
        if (is_resolved && r->data != NULL && path_below(r->data, path) != NULL) {
            continue;
        }
        if (is_resolved) {
            rv = overlap_check_directory(settings, path, e);
        }
        if (rv == DUST_OK) {
            rv = sync_settings_add_directory(settings, r->files.items[i], e);
        }
    }
    return rv;
}

int file_settings_export(const struct launch_plan *plan)
{
    const struct sync_settings *settings = plan->files;
    char key[KEY_SIZE] = "";
    struct data_scope scope = {.directory = plan->host.request->data, .member = plan->member, .key = key};

    if (scope.directory != NULL) {
        sync_key_of(settings, settings->names, scope.directory, key);
        scope.exclusions = settings->exclusions;
    }
    if (settings != NULL && settings->paths[0] != '\0') {
        setenv(COVERED_VARIABLE, settings->paths, 1);
    }
    return data_scope_set(scope.directory != NULL ? &scope : NULL) ? EXIT_OK : complain(EXIT_FAILED, "out of memory");
}

/* Builds the settings of file replication from the flags, and exports them for the program. */
int file_settings_make(struct launch_plan *plan)
{
    static struct sync_settings settings;
    const struct request *r = plan->host.request;
    struct err e = {.code = DUST_OK};
    int rv = check_flags(r);

    if (rv != EXIT_OK) {
        return rv;
    }
    if (r->lock == NULL) {
        return file_settings_export(plan);
    }
    settings = (struct sync_settings){.lock = r->lock, .patterns = plan->patterns};
    settings.max_bytes = r->files_max != 0 ? r->files_max : SYNC_NO_MAX_BYTES;
    name_member(&settings, plan->member);
    settings.is_ahead = getenv(AHEAD_VARIABLE) != NULL;
    settings.has_archive = plan->host.archives;

    /* A failure here or in the loops is kept in `e`, and reported at the end. */
    add_directories(&settings, r, &e);
    for (unsigned i = 0; settings.names[0] != '\0' && i < r->files_exclude.n && e.code == DUST_OK; i++) {
        sync_settings_add_exclusion(&settings, r->files_exclude.items[i], &e);
    }
    for (unsigned i = 0; i < r->n_urls && e.code == DUST_OK; i++) {
        overlap_check_own_archive(&settings, r->urls[i], &e);
    }
    add_local_paths(&settings, &plan->host);
    plan->files = &settings;
    unsetenv("DUST_FILES"); /* the program may start a `dust run` of its own */
    return e.code == DUST_OK ? file_settings_export(plan) : complain(EXIT_USAGE, "%s", e.text);
}
