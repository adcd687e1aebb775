#include "tools/dust/cli/database_path.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"

bool database_path_is_certain(const char *text, char *first, char *name)
{
    bool is_no_name = text[0] == '/' || strncmp(text, "./", 2) == 0 || strncmp(text, "../", 3) == 0;
    char unused[REAL_PATH_SIZE];

    if (!member_responsible_for(text, first) || !name_in_member(first, text, name)) {
        return false;
    }
    return is_no_name || strcmp(text, name) == 0 || !name_in_member(first, "./any.db", unused);
}

bool database_path_is_likely(const char *text, char *first, char *name)
{
    char real[REAL_PATH_SIZE], namesake[2 * REAL_PATH_SIZE];
    const char *path = real_path(text, real);

    if (database_path_is_certain(text, first, name)) {
        return true;
    }
    if (!is_member(text) || !name_in_member(first, text, name)) {
        return false;
    }
    snprintf(namesake, sizeof namesake, "%.*s%s", (int)(strlen(path) - strlen(name)), path, text);
    return access(namesake, F_OK) != 0;
}
