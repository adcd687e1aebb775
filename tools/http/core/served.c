#include "tools/http/core/served.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "raft/identity/label.h"

bool served_is_directory(const struct served *d)
{
    const char *slash = strrchr(d->path, '/');

    return d->id == 0 && slash != NULL && strcmp(slash + 1, DIRECTORY_MEMBER) == 0;
}

bool served_is_gone(const char *path, uint64_t id)
{
    char dir[PATH_MAX + 8];
    struct label label;
    int rv;

    if (id == 0) {
        return false;
    }
    snprintf(dir, sizeof dir, "%s-dust", path);
    rv = label_load(dir, &label, NULL);
    return rv == DUST_NOTFOUND || (rv == DUST_OK && label.id != id);
}
