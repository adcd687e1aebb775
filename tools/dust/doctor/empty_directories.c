#include "tools/dust/doctor/empty_directories.h"

#include <sqlite3.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "raft/util/smallfile.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/shell_word.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/settings.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/sync_names.h"

#define LIST_NAME SYNC_FILE_PREFIX "created"
#define PROBLEM "The directory %s is still empty, and dust had to create it"
#define ADVICE "If the program keeps its data elsewhere, correct --data or --files"

static char missing[SYNC_LIST_SIZE];

static void append(char list[SYNC_LIST_SIZE], const char *path)
{
    size_t n = strlen(list);

    snprintf(list + n, SYNC_LIST_SIZE - n, "%s\n", path);
}

static void load(const char *first, char out[SYNC_LIST_SIZE])
{
    memset(out, 0, SYNC_LIST_SIZE);
    (void)smallfile_read(DATA_FILE(first, LIST_NAME), out, SYNC_LIST_SIZE - 1, &(size_t){0}, NULL);
}

void empty_directories_note_missing(const char *paths)
{
    char path[PATH_MAX];

    while (list_next(&paths, path)) {
        if (access(path, F_OK) != 0) {
            append(missing, path);
        }
    }
}

void empty_directories_report(const char *first, const char *paths)
{
    char before[SYNC_LIST_SIZE], now[SYNC_LIST_SIZE] = "", path[PATH_MAX];

    load(first, before);
    while (list_next(&paths, path)) {
        if ((list_has(missing, path) || list_has(before, path)) && names_looks_empty(NULL, path)) {
            log_notice(PROBLEM ". " ADVICE, path);
            append(now, path);
        }
    }
    if (strcmp(before, now) != 0) {
        (void)smallfile_save(DATA_DIR(first), LIST_NAME, now, strlen(now), NULL);
    }
}

void empty_directories_findings(const char *first, struct findings *out)
{
    char list[SYNC_LIST_SIZE], path[PATH_MAX], parent[PATH_SIZE];

    load(first, list);
    for (const char *rest = list; list_next(&rest, path);) {
        if (names_looks_empty(NULL, path)) {
            findings_add(out, (struct finding){FINDING_ADVICE, CHECK_EMPTY_DIRECTORY, 0, sqlite3_mprintf(PROBLEM, path),
                                  sqlite3_mprintf(ADVICE ". To see what is beside it:"),
                                  sqlite3_mprintf("ls -l %z", shell_word(names_directory_of(path, parent)))});
        }
    }
}
