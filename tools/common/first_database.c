#include "tools/common/first_database.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/identity/label.h"
#include "raft/identity/root.h"
#include "tools/common/member_path.h"
#include "vfs/util/patterns.h"

#define SUFFIX "-dust"

static bool join(char *out, const char *dir, const char *name)
{
    size_t n = strlen(dir);

    return snprintf(out, REAL_PATH_SIZE, "%s%s%s", dir, n > 0 && dir[n - 1] == '/' ? "" : "/", name) < REAL_PATH_SIZE;
}

static bool cut_suffix(char *text, const char *suffix)
{
    size_t n = strlen(text), m = strlen(suffix);

    if (n <= m || strcmp(text + n - m, suffix) != 0) {
        return false;
    }
    text[n - m] = '\0';
    return true;
}

const char *first_database(const char *path, char *out)
{
    char real[REAL_PATH_SIZE], root[REAL_PATH_SIZE], dir[REAL_PATH_SIZE + 8];
    struct label label;

    snprintf(root, sizeof root, "%s", real_path(path, real));
    snprintf(dir, sizeof dir, "%s" SUFFIX, root);
    memcpy(out, root, sizeof root);
    if (label_load(dir, &label, NULL) == DUST_OK && cut_suffix(root, label.name)) {
        join(out, root, label.first);
    }
    return out;
}

bool names_directory(const char *argument)
{
    struct stat st;

    return argument[0] != '\0' &&
           (argument[strlen(argument) - 1] == '/' || (stat(argument, &st) == 0 && S_ISDIR(st.st_mode)));
}

bool is_data_directory(const char *path)
{
    static const char *const signs[] = {"member", "database", "host"};
    char copy[REAL_PATH_SIZE], sign[REAL_PATH_SIZE];
    bool has_sign = false;

    snprintf(copy, sizeof copy, "%s", path);
    for (size_t i = 0; i < sizeof signs / sizeof signs[0]; i++) {
        has_sign = has_sign || (join(sign, path, signs[i]) && (access(sign, F_OK) == 0 || errno == EACCES));
    }
    return cut_suffix(copy, SUFFIX) && has_sign;
}

unsigned members_in_directory(const char *dir, char *out)
{
    char path[REAL_PATH_SIZE], first[REAL_PATH_SIZE];
    DIR *entries = opendir(dir);
    const struct dirent *entry;
    unsigned n = 0;

    while (entries != NULL && n < 2 && (entry = readdir(entries)) != NULL) {
        if (join(path, dir, entry->d_name) && is_data_directory(path) && cut_suffix(path, SUFFIX)) {
            first_database(path, first);
            n += n == 0 || strcmp(first, out) != 0;
            memcpy(out, first, sizeof first);
        }
    }
    if (entries != NULL) {
        closedir(entries);
    }
    return n;
}

const char *database_named(const char *argument, char *out)
{
    if (!names_directory(argument) || !join(out, argument, DIRECTORY_MEMBER)) {
        return argument;
    }
    if (!is_member(out) && members_in_directory(argument, out) != 1) {
        join(out, argument, DIRECTORY_MEMBER);
    }
    return out;
}

const char *first_database_named(const char *argument, char *out)
{
    char named[REAL_PATH_SIZE];

    return first_database(database_named(argument, named), out);
}

bool is_directory_member(const char *path)
{
    return strcmp(patterns_file_name(path), DIRECTORY_MEMBER) == 0;
}

bool name_in_member(const char *first, const char *path, char *out)
{
    char real[REAL_PATH_SIZE];
    struct root root;
    const char *name = root_load(first, &root, NULL) == DUST_OK ? root_name_of(&root, real_path(path, real)) : NULL;

    return name != NULL && snprintf(out, REAL_PATH_SIZE, "%s", name) > 0;
}

/* With `any_kind`, a directory's only member counts too. */
static bool search_upwards(const char *path, bool any_kind, char *out)
{
    char real[REAL_PATH_SIZE], dir[REAL_PATH_SIZE], found[REAL_PATH_SIZE];
    char *slash;

    snprintf(dir, sizeof dir, "%s", real_path(path, real));
    for (int depth = 0; depth < DATABASE_DEPTH_MAX && (slash = strrchr(dir, '/')) != NULL; depth++) {
        slash[1] = '\0';
        if (join(found, dir, DIRECTORY_MEMBER) && root_owner_is_trusted(found) && is_member(found)) {
            first_database(found, out);
            return true;
        }
        if (any_kind && members_in_directory(dir, out) == 1 && name_in_member(out, path, found)) {
            return true;
        }
        slash[0] = '\0';
    }
    return false;
}

bool directory_member_above(const char *path, char *out)
{
    return search_upwards(path, false, out);
}

bool member_responsible_for(const char *path, char *out)
{
    if (!is_member(path)) {
        return search_upwards(path, true, out);
    }
    first_database(path, out);
    return true;
}
