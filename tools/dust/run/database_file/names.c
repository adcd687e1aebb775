#include "tools/dust/run/database_file/names.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/databases/folder_claims.h"
#include "raft/identity/database_name.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/patterns.h"
#include "vfs/paths/placeholder.h"
#include "vfs/paths/sync_names.h"
#include "vfs/store/head_facts.h"
#include "vfs/util/file_tests.h"
#include "vfs/util/numbers.h"
#include "vfs/util/tree.h"

#define HASH_BASIS UINT64_C(14695981039346656037)

static size_t without_suffix(const char *text, const char *suffix)
{
    size_t n = strlen(text), m = strlen(suffix);

    return n > m && strcmp(text + n - m, suffix) == 0 ? n - m : n;
}

bool names_is_member(const char *path)
{
    return path_has_state(path, strlen(path));
}

bool names_is_deleted(const char *path)
{
    return strlen(path) <= DATABASE_PATH_MAX && access(DATA_FILE(path, DATA_DELETED), F_OK) == 0 &&
           head_facts_is_blank(path);
}

bool names_is_database(const char *path)
{
    return names_is_member(path) && !placeholder_exists(path) && !names_is_deleted(path);
}

bool names_has_lost_file(const char *path)
{
    return access(path, F_OK) != 0 && access(DATA_FILE(path, DATA_LABEL), F_OK) == 0;
}

bool names_may_create_reserved(const char *path, int flags)
{
    bool creates = path != NULL && (flags & (O_ACCMODE | O_CREAT | O_EXCL)) == (O_WRONLY | O_CREAT | O_EXCL);

    return creates &&
           (strstr(path, DATA_SUFFIX "/") != NULL || strcmp(patterns_file_name(path), DIRECTORY_MEMBER) == 0);
}

bool names_is_reserved(const char *path)
{
    return path_is_in_state(path) || (is_directory_member(path) && names_is_member(path));
}

size_t names_without_journal(const char *name)
{
    size_t n = without_suffix(name, "-journal");

    return name[n] != '\0' ? n : without_suffix(name, "-wal");
}

bool names_is_journal(const char *path)
{
    size_t n = names_without_journal(path);

    return path[n] != '\0' && path_has_state(path, n);
}

bool names_is_wanted(const char *patterns, const char *path)
{
    const char *name = patterns_file_name(path);

    return patterns != NULL && strlen(path) <= DATABASE_PATH_MAX && !database_name_has_suffix(name, strlen(name)) &&
           !is_directory_member(name) && patterns_match(patterns, path) && !path_is_in_state(path);
}

bool names_keeps_database(const char *patterns, const char *path)
{
    if (data_scope_has(path) && strlen(path) <= DATABASE_PATH_MAX) {
        const char *below = path + strlen(data_scope_directory()) + 1;

        if (database_name_check(below, strlen(below), NULL) == DUST_OK) {
            return true;
        }
    }
    return names_is_wanted(patterns, path);
}

bool names_may_be_any(const char *patterns)
{
    return patterns == NULL || data_scope_is_set();
}

/* SQLite opens its files by short absolute paths, and with O_CLOEXEC or O_NOFOLLOW. */
bool names_creates_journal(const char *path, int flags)
{
    if ((flags & (O_ACCMODE | O_CREAT | O_TRUNC)) != (O_RDWR | O_CREAT) || (flags & (O_CLOEXEC | O_NOFOLLOW)) == 0) {
        return false;
    }
    return path != NULL && path[0] == '/' && strlen(path) <= DATABASE_PATH_MAX &&
           path[names_without_journal(path)] != '\0';
}

/* Whoever copies a journal truncates it, or only writes. SQLite has passed O_NOFOLLOW since version 3.31. */
bool names_is_journal_of_plain_file(const char *path, int flags)
{
    size_t length = names_without_journal(path);
    char file[PATH_SIZE];

    if ((flags & (O_ACCMODE | O_TRUNC | O_EXCL | O_APPEND)) != O_RDWR || path[length] == '\0' || length >= PATH_SIZE) {
        return false;
    }
    snprintf(file, sizeof file, "%.*s", (int)length, path);
    if (!data_scope_has(file) || access(file, W_OK) != 0 || names_is_member(file)) {
        return false;
    }
    return (flags & (O_NOFOLLOW | O_CREAT)) == (O_NOFOLLOW | O_CREAT) || names_is_plain_database(file);
}

static bool has_wanted_name(void *patterns, const char *path, bool may_be_missing)
{
    return may_be_missing && patterns != NULL && patterns_match_name(patterns, patterns_file_name(path));
}

const char *names_dropped_suffix(const char *patterns, const char *path)
{
    const struct path_rules rules = {data_scope_member(), strlen(path), has_wanted_name, (void *)patterns};
    size_t stem;

    if (path_suffix(path, strlen(path), &stem) != SUFFIX_DROPPED) {
        return NULL;
    }
    return path_kind_of(path, &rules) == KIND_DUSTS ? path + stem : NULL;
}

bool names_may_be_hidden(const char *name)
{
    enum suffix suffix = path_suffix(name, strlen(name), NULL);

    return suffix == SUFFIX_STATE || suffix == SUFFIX_DROPPED || name[without_suffix(name, "-journal")] != '\0' ||
           is_directory_member(name) || is_file_store(name);
}

/* Returns whether this is a data directory that is just being created or removed. A data directory is empty just before
 * it is removed, and has only its unfinished label just after it is made. With a pattern that matches any name, it
 * cannot be told from a directory of the program's. */
static bool is_bare_data_directory(const char *patterns, const char *path, size_t len)
{
    struct dir_reader d;
    char stem[PATH_SIZE];
    bool is_bare = true;

    snprintf(stem, sizeof stem, "%.*s", (int)len, path);
    if (!names_is_wanted(patterns, stem) || patterns_match_name(patterns, patterns_file_name(path))) {
        return false;
    }
    d.stream = opendir(path);
    if (d.stream == NULL) {
        return false;
    }
    while (dir_read(&d, is_bare)) {
        is_bare = strcmp(d.name, DATA_LABEL ".new") == 0;
    }
    return is_bare || path_has_state(path, len); /* it may have been finished meanwhile */
}

static bool is_of_sync(const char *path)
{
    const char *name = patterns_file_name(path);

    return strcmp(name, SET_ASIDE_NAME) == 0 || strcmp(name, PARTIAL_NAME) == 0 || is_rename_intent(name) ||
           strcmp(name, FORMER_CONTENT_DIR) == 0 || (is_file_store(name) && names_is_member(path));
}

/* Returns whether the path is a data directory, a member's journal, a dropped or deleted database, or a directory
 * member. */
static bool is_own_file(const char *patterns, const char *path)
{
    size_t n = without_suffix(path, DATA_SUFFIX);
    struct stat st;

    if (path[n] != '\0') {
        return strcmp(patterns_file_name(path), FOLDER_CLAIM) == 0 || path_has_state(path, n) ||
               is_bare_data_directory(patterns, path, n);
    }
    if (is_directory_member(path)) {
        return names_is_member(path) || (lstat(path, &st) == 0 && S_ISLNK(st.st_mode));
    }
    n = without_suffix(path, "-journal");
    return path[n] != '\0' ? path_has_state(path, n)
                           : names_dropped_suffix(patterns, path) != NULL || names_is_deleted(path);
}

/* The C library reads names ahead, so a listing can have one whose database has been dropped since. */
bool names_is_hidden(const char *patterns, const char *path)
{
    struct stat st;

    if (is_of_sync(path) || is_own_file(patterns, path)) {
        return true;
    }
    return names_may_be_hidden(patterns_file_name(path)) && lstat(path, &st) != 0 && errno == ENOENT;
}

/* Counts the hidden files in a directory. Returns -1 if it has another file too, or cannot be listed. */
static long count_hidden(const char *patterns, const char *dir)
{
    struct dir_reader d = {.stream = opendir(dir)};
    long n = d.stream != NULL ? 0 : -1;
    char path[PATH_SIZE];

    while (dir_read(&d, n >= 0)) {
        bool is_hidden =
            snprintf(path, sizeof path, "%s/%s", dir, d.name) < PATH_SIZE && names_is_hidden(patterns, path);

        n = is_hidden ? n + 1 : -1;
    }
    return n;
}

bool names_looks_empty(const char *patterns, const char *dir)
{
    return count_hidden(patterns, dir) >= 0;
}

bool names_has_only_hidden(const char *patterns, const char *dir)
{
    return count_hidden(patterns, dir) > 0;
}

bool names_is_deleted_folder(const char *patterns, const char *member, const char *dir)
{
    size_t n = strlen(dir);

    if (member == NULL || strncmp(member, dir, n) != 0 || member + n + 1 != patterns_file_name(member) ||
        access(DATA_FILE(member, DATA_FOLDER_DELETED), F_OK) != 0) {
        return false;
    }
    return names_looks_empty(patterns, dir) || unlink(DATA_FILE(member, DATA_FOLDER_DELETED)) != 0;
}

/* Recognises a SQLite database that dust does not replicate, by its first bytes. */
bool names_is_plain_database(const char *path)
{
    struct stat st;

    if (lstat(path, &st) != 0 || !S_ISREG(st.st_mode) || st.st_size < (off_t)sizeof SQLITE_MAGIC) {
        return false;
    }

    /* While a member has only a placeholder, a file under its real name is the program's, and may be a plain
     * database. */
    if (names_is_member(path) && !placeholder_exists(path)) {
        return false;
    }
    return file_has_sqlite_header(path);
}

struct search {
    const char *patterns, *from, *to;
};

/* Stops the walk at a data directory, or at a plain file that the rename would bring under the patterns. */
static enum tree_step find_database(void *ctx, const char *path, enum tree_kind kind)
{
    const struct search *s = ctx;
    char moved[PATH_SIZE];

    if (kind == TREE_DIRECTORY) {
        return path[without_suffix(path, DATA_SUFFIX)] != '\0' && path_is_in_state(path) ? TREE_STOP : TREE_ENTER;
    }
    return kind == TREE_FILE && s->patterns != NULL && patterns_match_name(s->patterns, patterns_file_name(path)) &&
                   snprintf(moved, sizeof moved, "%s%s", s->to, path + strlen(s->from)) < PATH_SIZE &&
                   names_is_wanted(s->patterns, moved) && names_is_plain_database(path)
               ? TREE_STOP
               : TREE_NEXT;
}

/* Is one of the two paths below the other, or the same? */
static bool is_in_line(const char *a, const char *b)
{
    size_t n = strlen(a) < strlen(b) ? strlen(a) : strlen(b);

    return n <= 1 || (strncmp(a, b, n) == 0 && (a[n] == '\0' || a[n] == '/') && (b[n] == '\0' || b[n] == '/'));
}

static bool touches_stem(void *ctx, const char *stem, bool is_file)
{
    const struct search *s = ctx;

    (void)is_file;
    return is_in_line(stem, s->from) || is_in_line(stem, s->to);
}

/* Decides whether a rename concerns a database or one of dust's files, and so cannot be left to the kernel. */
bool names_rename_matters(const char *patterns, const char *from, const char *to)
{
    struct search s = {patterns, from, to};
    struct stat st;

    if (strlen(from) > DATABASE_PATH_MAX || strlen(to) > DATABASE_PATH_MAX || lstat(from, &st) != 0) {
        return false;
    }
    if (path_is_in_state(from) || path_is_in_state(to) || names_is_journal(from) || names_is_journal(to) ||
        names_is_member(from) || names_is_member(to)) {
        return true;
    }
    if (!S_ISDIR(st.st_mode)) {
        return patterns != NULL && patterns_match_name(patterns, patterns_file_name(to)) &&
               names_is_wanted(patterns, to) && names_is_plain_database(from);
    }

    /* A directory is searched only if the patterns can match something at either of its paths. */
    return (names_may_be_any(patterns) || patterns_match_anywhere(patterns) ||
               patterns_visit_stems(patterns, touches_stem, &s)) &&
           (names_has_only_hidden(patterns, to) || tree_walk(from, DATABASE_DEPTH_MAX, find_database, &s));
}

/* A bind mount has the device of its source, but no rename crosses it. */
bool names_share_device(const char *from, const char *to)
{
    struct statx a = {.stx_mnt_id = 0}, b = a;
    char dir[PATH_SIZE];

    return statx(AT_FDCWD, from, AT_SYMLINK_NOFOLLOW, STATX_MNT_ID, &a) == 0 &&
           statx(AT_FDCWD, names_directory_of(to, dir), 0, STATX_MNT_ID, &b) == 0 && a.stx_mnt_id == b.stx_mnt_id &&
           a.stx_dev_major == b.stx_dev_major && a.stx_dev_minor == b.stx_dev_minor;
}

uint64_t names_hash(const char *path)
{
    return fnv_hash(HASH_BASIS, path, strlen(path));
}

const char *names_directory_of(const char *path, char out[PATH_SIZE])
{
    size_t n = (size_t)(patterns_file_name(path) - path);

    n = n > 1 ? n - 1 : n;
    n = n < PATH_SIZE ? n : PATH_SIZE - 1;
    memmove(out, path, n);
    out[n] = '\0';
    return out;
}

bool names_is_permission_tool(const char *program, bool follows_owners)
{
    return strcmp(program, "chmod") == 0 || strcmp(program, "setfacl") == 0 ||
           (!follows_owners && (strcmp(program, "chown") == 0 || strcmp(program, "chgrp") == 0));
}
