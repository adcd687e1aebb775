#include "vfs/paths/path_kind.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/partial.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_tests.h"
#include "vfs/util/text_match.h"

#define RECORDS SYNC_FILE_PREFIX "copy"

/* ---- names ---- */

/* Is it ID, or ID.N? */
static bool is_number(const char *text)
{
    return text[0] >= '0' && text[0] <= '9' && text[strspn(text, "0123456789.")] == '\0';
}

/* In `form`, # is a hexadecimal digit, and a final * is any rest. fnmatch would take too much of a program's stack. */
static bool has_form(const char *text, const char *form)
{
    for (; *text != '\0' && *form != '*'; text++, form++) {
        if (*form == '#' ? strchr("0123456789ABCDEF", *text) == NULL : *form != *text) {
            return false;
        }
    }
    return *form == '\0' || *form == '*';
}

/* `text` is the end of a file name, from a dash on. */
static enum suffix suffix_named(const char *text)
{
    static const struct {
        const char *pattern;
        enum suffix suffix;
    } forms[] = {
        {"-journal", SUFFIX_JOURNAL},
        {"-wal", SUFFIX_JOURNAL},
        {"-shm", SUFFIX_JOURNAL},
        {"-mj######9##", SUFFIX_JOURNAL},
        {DATA_SUFFIX, SUFFIX_STATE},
        {DATA_SUFFIX ".old", SUFFIX_OLD_STATE},
        {DATA_SUFFIX ".files*", SUFFIX_SAVED_FILES},
        {"-replaced", SUFFIX_REPLACED},
        {"-restoring", SUFFIX_RESTORING},
        {"-restoring.partial", SUFFIX_RESTORING},
        {RESTORED_SUFFIX, SUFFIX_RESTORING},
        {RESTORED_SUFFIX ".partial", SUFFIX_RESTORING},
    };

    for (size_t i = 0; i < sizeof forms / sizeof forms[0]; i++) {
        if (has_form(text, forms[i].pattern)) {
            return forms[i].suffix;
        }
    }
    if (strncmp(text, DROPPED_SUFFIX, strlen(DROPPED_SUFFIX)) == 0 && is_number(text + strlen(DROPPED_SUFFIX))) {
        return SUFFIX_DROPPED;
    }
    return SUFFIX_NONE;
}

enum suffix path_suffix(const char *path, size_t length, size_t *stem)
{
    const char *slash = memrchr(path, '/', length);
    size_t at = slash != NULL ? (size_t)(slash - path) + 1 : 0;
    enum suffix found = SUFFIX_NONE;
    char end[64];

    for (; at < length; at++) {
        if (path[at] == '-' && length - at < sizeof end) {
            memcpy(end, path + at, length - at);
            end[length - at] = '\0';
            found = suffix_named(end);
        }
        if (found != SUFFIX_NONE) {
            break;
        }
    }
    if (stem != NULL) {
        *stem = at;
    }
    return found;
}

/* ---- evidence ---- */

/* A user who may not look into the directory has to take it for a state directory. These functions are not inlined, so that their
 * buffers are gone when they return. */
__attribute__((noinline)) static bool state_has(const char *path, size_t length, const char *file)
{
    char name[DATA_PATH_SIZE];

    snprintf(name, sizeof name, "%.*s" DATA_SUFFIX "/%s", (int)length, path, file);
    return access(name, F_OK) == 0 || (errno == EACCES && file[0] != '\0');
}

bool path_has_state(const char *path, size_t length)
{
    if (length > DATABASE_PATH_MAX || !state_has(path, length, "")) {
        return false;
    }
    return state_has(path, length, DATA_HOST) || state_has(path, length, DATA_LABEL) ||
           state_has(path, length, DATA_MEMBER);
}

bool path_is_in_state(const char *path)
{
    for (const char *at = path; (at = strstr(at, DATA_SUFFIX)) != NULL; at++) {
        char next = at[strlen(DATA_SUFFIX)];

        if ((next == '/' || next == '\0') && path_has_state(path, (size_t)(at - path))) {
            return true;
        }
    }
    return false;
}

/* A record is an empty file. The one for the empty name says that the records are complete. */
static const char *record_of(const char *member, const char *path, char out[DATA_PATH_SIZE])
{
    return data_file(out, DATA_PATH_SIZE, member, RECORDS ".%s", patterns_file_name(path));
}

__attribute__((noinline)) static bool has_record(const char *member, const char *path)
{
    char record[DATA_PATH_SIZE];

    return access(record_of(member, path, record), F_OK) == 0;
}

void path_record_copy(const char *member, const char *path)
{
    char record[DATA_PATH_SIZE];
    int fd = ownership_open(record_of(member, path, record), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC);

    fd_close(fd);
}

void path_records_complete(const char *member)
{
    path_record_copy(member, "");
}

bool path_records_are_complete(const char *member)
{
    return has_record(member, "");
}

/* ---- the decision ---- */

static bool is_database(const char *path, const struct path_rules *rules, bool may_be_missing)
{
    if (path_has_state(path, strlen(path))) {
        return true;
    }
    return rules->is_expected != NULL && rules->is_expected(rules->ctx, path, may_be_missing);
}

/* The functions below cut `path` short for a moment. */
static bool stem_is_database(char *path, size_t stem, const struct path_rules *rules, bool may_be_missing)
{
    char cut = path[stem];
    bool is_so;

    path[stem] = '\0';
    is_so = is_database(path, rules, may_be_missing);
    path[stem] = cut;
    return is_so;
}

static bool is_recorded(const char *member, const char *path)
{
    return has_record(member, path) || !path_records_are_complete(member);
}

static bool is_dropped_copy(char *path, size_t stem, const struct path_rules *rules)
{
    bool is_of_member;

    /* Copies that have no place of their own are named after the first database. */
    path[stem] = '\0';
    is_of_member = is_file_store(path) || (rules->member != NULL && strcmp(path, rules->member) == 0);
    path[stem] = '-';
    if (is_of_member) {
        return true;
    }
    if (rules->member == NULL) {
        return stem_is_database(path, stem, rules, true);
    }
    return is_recorded(rules->member, path) && file_has_sqlite_header(path);
}

/* An earlier NAME-replaced becomes NAME.N-replaced. */
static bool is_replaced_copy(char *path, size_t stem, const struct path_rules *rules)
{
    size_t number = stem;

    /* The member replaces its first database before it could make a record. */
    if (rules->member != NULL && strncmp(path, rules->member, strlen(rules->member)) != 0 &&
        !is_recorded(rules->member, path)) {
        return false;
    }
    while (number > 1 && path[number - 1] >= '0' && path[number - 1] <= '9') {
        number--;
    }
    if (number != stem && path[number - 1] == '.' && stem_is_database(path, number - 1, rules, true)) {
        return true;
    }
    return stem_is_database(path, stem, rules, true);
}

/* Did dust make this file or directory? The directories above it are not looked at. */
static bool is_made_by_dust(char *path, const struct path_rules *rules)
{
    size_t stem;
    enum suffix suffix = path_suffix(path, strlen(path), &stem);

    if (is_directory_of_copies(path) || strcmp(patterns_file_name(path), PARTIAL_NAME) == 0 ||
        ends_with(path, PARTIAL_SUFFIX)) {
        return true;
    }
    if (suffix == SUFFIX_NONE || suffix == SUFFIX_JOURNAL || path_has_state(path, strlen(path))) {
        return false;
    }
    if (suffix == SUFFIX_DROPPED) {
        return is_dropped_copy(path, stem, rules);
    }
    if (suffix == SUFFIX_REPLACED) {
        return is_replaced_copy(path, stem, rules);
    }
    return stem_is_database(path, stem, rules, true);
}

static bool is_below_dusts(char *path, const struct path_rules *rules)
{
    bool is_so = false;

    for (char *slash = path + rules->skipped; !is_so && *slash != '\0' && (slash = strchr(slash + 1, '/')) != NULL;) {
        *slash = '\0';
        is_so = is_made_by_dust(path, rules);
        *slash = '/';
    }
    return is_so;
}

enum path_kind path_kind_of(const char *path, const struct path_rules *rules)
{
    size_t length = strnlen(path, DATA_PATH_SIZE - 1), stem;
    char text[DATA_PATH_SIZE];

    memcpy(text, path, length);
    text[length] = '\0';
    if (rules->skipped < length && is_below_dusts(text, rules)) {
        return KIND_DUSTS;
    }
    if (path[length] != '\0') {
        return KIND_FILE; /* no database has such a long path */
    }
    if (is_made_by_dust(text, rules)) {
        return KIND_DUSTS;
    }
    if (is_database(text, rules, false)) {
        return KIND_DATABASE;
    }
    if (path_suffix(text, length, &stem) != SUFFIX_JOURNAL) {
        return KIND_FILE;
    }

    /* A journal goes with its file. */
    text[stem] = '\0';
    if (is_made_by_dust(text, rules)) {
        return KIND_DUSTS;
    }
    return is_database(text, rules, false) ? KIND_JOURNAL : KIND_FILE;
}
