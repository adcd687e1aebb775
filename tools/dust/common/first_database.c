#include "tools/dust/common/first_database.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/identity/owning_member.h"
#include "raft/identity/root.h"
#include "tools/dust/common/member_path.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/text_match.h"

static bool join(char *out, const char *dir, const char *name)
{
    size_t n = strlen(dir);

    return snprintf(out, REAL_PATH_SIZE, "%s%s%s", dir, n > 0 && dir[n - 1] == '/' ? "" : "/", name) < REAL_PATH_SIZE;
}

const char *first_database(const char *path, char *out)
{
    char real[REAL_PATH_SIZE], first[FIRST_PATH_SIZE];

    path = real_path(path, real);
    snprintf(out, REAL_PATH_SIZE, "%s", owning_member_by_label(path, first, NULL) == DUST_OK ? first : path);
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
    return cut_suffix(copy, DATA_SUFFIX) && has_sign;
}

struct census {
    unsigned n;
    char *first;
};

/* Counts the member of a database, unless it is the one seen before. Returns true at the second, which ends the
 * visit. */
static bool count_member(void *ctx, const char *path)
{
    char dir[REAL_PATH_SIZE], first[REAL_PATH_SIZE];
    struct census *c = ctx;

    snprintf(dir, sizeof dir, "%s" DATA_SUFFIX, path);
    if (is_data_directory(dir)) {
        first_database(path, first);
        c->n += c->n == 0 || strcmp(first, c->first) != 0;
        memcpy(c->first, first, sizeof first);
    }
    return c->n == 2;
}

unsigned members_in_directory(const char *dir, char *out)
{
    struct census c = {.n = 0, .first = out};

    matches_visit_members_in("*", dir, count_member, &c);
    return c.n;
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

bool name_in_member(const char *first, const char *path, char *out)
{
    char real[REAL_PATH_SIZE];
    struct root root;
    const char *name = root_load(first, &root, NULL) == DUST_OK ? root_name_of(&root, real_path(path, real)) : NULL;

    return name != NULL && snprintf(out, REAL_PATH_SIZE, "%s", name) > 0;
}

bool directory_member_above(const char *path, char *out)
{
    char real[REAL_PATH_SIZE];

    return owning_member_by_directory(real_path(path, real), out);
}

/* Finds the first database of the member that has this file, or that would get it. */
bool member_responsible_for(const char *path, char *out)
{
    char real[REAL_PATH_SIZE], dir[REAL_PATH_SIZE], name[REAL_PATH_SIZE];

    if (is_member(path)) {
        first_database(path, out);
        return true;
    }

    /* Go up to the nearest directory that has exactly one member, whose root holds the file. */
    snprintf(dir, sizeof dir, "%s", real_path(path, real));
    for (int depth = 0; depth < DATABASE_DEPTH_MAX && strchr(dir, '/') != NULL; depth++) {
        *strrchr(dir, '/') = '\0';
        if (members_in_directory(dir, out) == 1 && name_in_member(out, path, name)) {
            return true;
        }
    }
    return directory_member_above(path, out);
}
