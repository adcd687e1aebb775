#include "tools/dust/run/files/excluded_path.h"

#include <stdio.h>

#include "raft/identity/start_file.h"
#include "raft/identity/start_record.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/paths.h"
#include "tools/dust/run/files/settings.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/exclusions.h"
#include "vfs/paths/patterns.h"

/* A file outside the directories gets a key with only its name, so that an exclusion of that name applies to it too. */
static void find_key(const char *first, const char *names, const char *path, char key[KEY_SIZE])
{
    static struct sync_settings settings;

    names_directory_of(first, settings.base);
    if (!sync_key_of(&settings, names, path, key)) {
        snprintf(key, KEY_SIZE, ANY_ROOT_KEY "/%s", patterns_file_name(path));
    }
}

static bool record_excludes(const struct start_record *record, const char *first, const char *path)
{
    char key[KEY_SIZE];

    find_key(first, record->field[START_FILES], path, key);
    return paths_match_any(record->field[START_EXCLUSIONS], key);
}

bool excluded_path_is(const char *first, const char *path)
{
    static struct start_records records;
    struct start_record record;

    start_records_load(DATA_DIR(first), &records);
    for (size_t offset = 0; start_records_next(&records, &offset, &record);) {
        if (start_record_has(&record, START_STATE, START_ALIVE) && record_excludes(&record, first, path)) {
            return true;
        }
    }
    return false;
}
