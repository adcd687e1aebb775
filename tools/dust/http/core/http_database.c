#include "tools/dust/http/core/http_database.h"

#include <string.h>
#include <sys/stat.h>

#include "raft/identity/label.h"
#include "vfs/paths/data_dir.h"

bool http_database_is_directory(const struct http_database *d)
{
    const char *slash = strrchr(d->path, '/');

    return d->id == 0 && slash != NULL && strcmp(slash + 1, DIRECTORY_MEMBER) == 0;
}

bool http_database_is_gone(const char *path, uint64_t id)
{
    struct label label;
    int rv;

    if (id == 0) {
        return false;
    }
    rv = label_load(DATA_DIR(path), &label, NULL);
    return rv == DUST_NOTFOUND || (rv == DUST_OK && label.id != id);
}

/* A rename replaces the label file. */
uint64_t http_database_stamp(const struct http_database *d)
{
    struct stat st;

    if (d->id == 0 || stat(DATA_FILE(d->path, DATA_LABEL), &st) != 0) {
        return 0;
    }
    return (uint64_t)st.st_ctim.tv_sec * 1000000000 + (uint64_t)st.st_ctim.tv_nsec;
}
