#include "tools/dust/common/importable.h"

#include <string.h>
#include <sys/stat.h>

#include "raft/identity/database_name.h"
#include "tools/dust/common/member_path.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/patterns.h"
#include "vfs/util/file_tests.h"

bool has_reserved_name(const char *path)
{
    const char *name = patterns_file_name(path);

    if (database_name_check(name, strlen(name), NULL) == DUST_REFUSED) {
        return true;
    }
    return database_name_has_suffix(name, strlen(name)) && !data_scope_has(path);
}

/* Decides whether a file's name says that it is a database. An installer may leave a database empty, and its program
 * then insists that the file exists. */
static bool has_usual_suffix(const char *path)
{
    const char *dot = strrchr(path, '.');

    return dot != NULL && (strcmp(dot, ".db") == 0 || strcmp(dot, ".sqlite") == 0 || strcmp(dot, ".sqlite3") == 0);
}

/* Decides whether a file is a plain SQLite database, or an empty file named like one, that a member could import. A
 * member's file is not opened here, because closing it would release this process's locks on it. */
bool is_importable(const char *path)
{
    struct stat st;

    if (has_reserved_name(path) || path_kind_of(path, &(struct path_rules){0}) == KIND_DUSTS || lstat(path, &st) != 0 ||
        !S_ISREG(st.st_mode) || is_member(path)) {
        return false;
    }
    return file_has_sqlite_header(path) || (st.st_size == 0 && has_usual_suffix(path));
}
