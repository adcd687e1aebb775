/* The file `root` has one line: how many directories the root is above that of the first database. */
#include "raft/identity/root.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/identity/database_name.h"
#include "raft/util/smallfile.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/patterns.h"

#define FILE_NAME "root"

/* Reads how many directories the root is above that of the first database. Without the file it is 0. */
static int read_levels(const char *first_path, unsigned *levels, struct err *e)
{
    const char *path = DATA_FILE(first_path, FILE_NAME);
    char text[4];
    size_t len = 0;
    int rv = smallfile_read(path, text, sizeof text - 1, &len, e);

    *levels = 0;
    if (rv != DUST_OK && rv != DUST_TOOBIG) {
        return rv == DUST_NOTFOUND ? DUST_OK : rv;
    }
    if (rv != DUST_OK || len != 2 || text[0] < '0' || text[0] >= '0' + DATABASE_DEPTH_MAX) {
        return err_set(e, DUST_CORRUPT,
            "%s is corrupt. Write one line into it: how many directories the member's root is above this database",
            smallfile_shown(path));
    }
    *levels = (unsigned)(text[0] - '0');
    return DUST_OK;
}

int root_load(const char *first_path, struct root *out, struct err *e)
{
    size_t end = strlen(first_path);
    unsigned levels;
    int rv = read_levels(first_path, &levels, e);

    for (unsigned i = 0; i <= levels; i++) {
        while (end > 0 && first_path[--end] != '/') {
        }
    }
    snprintf(out->dir, sizeof out->dir, "%.*s", (int)end, first_path);
    snprintf(out->first, sizeof out->first, "%s", first_path + end + 1);
    return rv;
}

/* Moves the member's root up to `dir`, by recording how many levels that is above the first database. */
int root_raise(const char *first_path, const char *dir, struct err *e)
{
    size_t len = strcmp(dir, "/") == 0 ? 0 : strlen(dir);
    unsigned wanted = 0, levels;
    int rv;

    if (strncmp(first_path, dir, len) != 0 || first_path[len] != '/') {
        return DUST_OK;
    }
    for (const char *at = first_path + len + 1; *at != '\0'; at++) {
        wanted += *at == '/';
    }

    /* The names of added databases are relative to the root, so it cannot move once the member has had one. */
    if (wanted == 0 || wanted >= DATABASE_DEPTH_MAX || root_is_fixed(first_path)) {
        return DUST_OK;
    }
    rv = read_levels(first_path, &levels, e);
    return rv == DUST_OK && wanted > levels
               ? smallfile_save(DATA_DIR(first_path), FILE_NAME, (const char[]){(char)('0' + wanted), '\n'}, 2, e)
               : rv;
}

int root_fix(const char *first_path, struct err *e)
{
    char path[PATH_SIZE + 32];

    if (root_is_fixed(first_path)) {
        return DUST_OK;
    }
    if (mkdir(data_file(path, sizeof path, first_path, DATA_OTHERS), 0700) != 0 && errno != EEXIST) {
        return err_sys(e, errno, "cannot create %s", path);
    }
    ownership_follow(first_path);
    return folder_flush(data_dir(path, sizeof path, first_path), e);
}

bool root_is_fixed(const char *first_path)
{
    return access(DATA_FILE(first_path, DATA_OTHERS), F_OK) == 0;
}

bool root_awaits_restored(const char *first_path)
{
    char path[PATH_SIZE + 32];

    snprintf(path, sizeof path, "%s" RESTORED_SUFFIX, first_path);
    return access(path, F_OK) == 0;
}

const char *root_name_of(const struct root *root, const char *path)
{
    size_t len = strlen(root->dir);

    return strncmp(path, root->dir, len) == 0 && path[len] == '/' ? path + len + 1 : NULL;
}

bool root_owner_is_trusted(const char *directory_member)
{
    char dir[PATH_SIZE + 2];
    struct stat st, above;

    snprintf(
        dir, sizeof dir, "%.*s.", (int)(patterns_file_name(directory_member) - directory_member), directory_member);
    return lstat(directory_member, &st) == 0 &&
           (st.st_uid == geteuid() || st.st_uid == 0 ||
               (stat(dir, &above) == 0 && (above.st_uid == st.st_uid || (above.st_mode & S_IWOTH) == 0)));
}
