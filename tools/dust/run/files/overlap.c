#include "tools/dust/run/files/overlap.h"

#include <dirent.h>
#include <sqlite3.h>
#include <stdio.h>
#include <string.h>

#include "raft/identity/start_file.h"
#include "raft/identity/start_record.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/shell_word.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/paths.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/url.h"

enum overlap { OVERLAP_NONE, OVERLAP_INSIDE, OVERLAP_AROUND };

/* Compares a resolved path with the directories of the settings. `directory` gets the one that it overlaps with. */
static enum overlap find_overlap(const struct sync_settings *settings, const char *path, char directory[PATH_MAX])
{
    char name[PATH_MAX];

    for (const char *rest = settings->names; list_next(&rest, name);) {
        sync_directory_path(settings, name, directory);
        if (path_below(path, directory) != NULL) {
            return OVERLAP_AROUND;
        }
        if (path_below(directory, path) != NULL) {
            return OVERLAP_INSIDE;
        }
    }
    return OVERLAP_NONE;
}

int overlap_check_directory(const struct sync_settings *settings, const char *path, struct err *e)
{
    char other[PATH_MAX];

    if (find_overlap(settings, path, other) == OVERLAP_NONE) {
        return DUST_OK;
    }
    return err_set(e, DUST_MISUSE, "--files has both %s and %s. Give only the outer one, once", other, path);
}

/* ---- a copy of the data ---- */

static bool is_excluded(const struct sync_settings *settings, const char *path)
{
    char key[KEY_SIZE];

    return sync_key_of(settings, settings->names, path, key) && paths_match_any(settings->exclusions, key);
}

/* `what` is "archive" or "backup". `is_left_out`: the replication skips the path without an exclusion. */
static int check_copy(
    const struct sync_settings *settings, const char *what, const char *path, bool is_left_out, struct err *e)
{
    char directory[PATH_MAX];
    enum overlap overlap = find_overlap(settings, path, directory);

    if (overlap == OVERLAP_AROUND) {
        return err_set(e, DUST_MISUSE,
            "the %s %s/ contains %s, whose files dust replicates. Give the %s a directory of its own, outside that",
            what, path, directory, what);
    }
    if (overlap == OVERLAP_INSIDE && !is_left_out && !is_excluded(settings, path)) {
        return err_set(e, DUST_MISUSE,
            "the %s %s is inside %s, so it would be replicated and saved again. Choose a place outside that, or leave "
            "it "
            "out with --files-exclude on every member",
            what, path, directory);
    }
    return DUST_OK;
}

static bool resolve_archive(const char *url, char out[PATH_MAX])
{
    char path[PATH_MAX];

    return url_local_path(url, path, sizeof path) && sync_resolve_path(path, out);
}

/* Finds an entry of the directory that no archive has (tools/dust/archive/format/README.md). */
static bool find_foreign_entry(const char *path, char name[NAME_MAX + 1])
{
    DIR *directory = opendir(path);
    const struct dirent *entry;

    name[0] = '\0';
    while (directory != NULL && name[0] == '\0' && (entry = readdir(directory)) != NULL) {
        const char *own = entry->d_name;
        bool is_generation = own[strspn(own, "0123456789")] == '\0';

        if (own[0] != '.' && !is_generation && strcmp(own, "clusters") != 0 && strcmp(own, "lost+found") != 0) {
            snprintf(name, NAME_MAX + 1, "%s", own);
        }
    }
    if (directory != NULL) {
        closedir(directory);
    }
    return name[0] != '\0';
}

int overlap_check_own_archive(const struct sync_settings *settings, const char *url, struct err *e)
{
    char path[PATH_MAX], directory[PATH_MAX], name[NAME_MAX + 1];

    if (!resolve_archive(url, path)) {
        return DUST_OK;
    }
    if (find_overlap(settings, path, directory) == OVERLAP_INSIDE && !is_excluded(settings, path) &&
        find_foreign_entry(path, name)) {
        return err_set(e, DUST_MISUSE,
            "the archive %s also has %s, which would not be replicated. Give the archive a directory of its own", path,
            name);
    }
    return check_copy(settings, "archive", path, true, e);
}

/* ---- the directories of another command ---- */

/* Was the recorded command given this archive? It then leaves the archive out. */
static bool has_archive(const struct start_record *record, const char *url)
{
    char *flags = sqlite3_mprintf("%s ", record->field[START_OTHER_FLAGS]);
    char *flag = sqlite3_mprintf(" --archive %z ", shell_word(url));
    bool has_it = flags != NULL && flag != NULL && strstr(flags, flag) != NULL;

    sqlite3_free(flags);
    sqlite3_free(flag);
    return has_it;
}

/* Checks a resolved path against each start record of the member. `url` is that of an archive, or NULL for a backup. */
static int check_with_records(const char *first, const char *url, const char *path, bool counts_stopped, struct err *e)
{
    static struct start_records records;
    static struct sync_settings settings;
    struct start_record record;
    int rv = DUST_OK;

    names_directory_of(first, settings.base);
    start_records_load(DATA_DIR(first), &records);
    for (size_t offset = 0; rv == DUST_OK && start_records_next(&records, &offset, &record);) {
        if (!counts_stopped && !start_record_has(&record, START_STATE, START_ALIVE)) {
            continue;
        }
        snprintf(settings.names, sizeof settings.names, "%s", record.field[START_FILES]);
        snprintf(settings.exclusions, sizeof settings.exclusions, "%s", record.field[START_EXCLUSIONS]);
        if (url != NULL) {
            rv = check_copy(&settings, "archive", path, has_archive(&record, url), e);
        } else {
            rv = check_copy(&settings, "backup", path, false, e);
        }
    }
    return rv;
}

int overlap_check_archive(const char *first, const char *url, bool counts_stopped, struct err *e)
{
    char path[PATH_MAX];

    return resolve_archive(url, path) ? check_with_records(first, url, path, counts_stopped, e) : DUST_OK;
}

bool overlap_has_files(const char *first, const char *path)
{
    return check_with_records(first, NULL, path, true, NULL) != DUST_OK;
}

int overlap_check_backup(const char *first, const char *given, struct err *e)
{
    char path[PATH_MAX], above[REAL_PATH_SIZE];

    if (directory_member_above(given, above)) {
        return err_set(e, DUST_MISUSE,
            "%s is below a member's directory, where the copies would be imported. Choose a place outside it", given);
    }
    return sync_resolve_path(given, path) ? check_with_records(first, NULL, path, true, e) : DUST_OK;
}
