#include "tools/dust/common/libraries.h"

#include <dlfcn.h>
#include <link.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ext/util/version.h"
#include "tools/dust/common/complain.h"

/* Whether the library is in the same folder as `file`. If so, `folder` and `library` hold their paths. */
static bool is_beside(const char *file, const char *name, char folder[PATH_MAX], char library[PATH_MAX])
{
    if (realpath(file, folder) == NULL) {
        return false;
    }
    *strrchr(folder, '/') = '\0';
    return snprintf(library, PATH_MAX, "%s/%s", folder, name) < PATH_MAX && access(library, R_OK) == 0;
}

const char *path_of_libdust(void)
{
    void *dust = dlopen("libdust.so", RTLD_LAZY | RTLD_NOLOAD);
    struct link_map *map = NULL;

    return dust != NULL && dlinfo(dust, RTLD_DI_LINKMAP, (void *)&map) == 0 ? map->l_name : "libdust.so";
}

bool library_find(const char *name, char folder[PATH_MAX], char path[PATH_MAX])
{
    return is_beside("/proc/self/exe", name, folder, path) || is_beside(path_of_libdust(), name, folder, path);
}

/* Loads one of dust's modules with dlopen, and returns its table of functions. */
const void *module_load(const struct module_file *file)
{
    char folder[PATH_MAX], path[PATH_MAX];
    const char *const *version;
    void *library;

    if (!library_find(file->name, folder, path)) {
        complain(EXIT_FAILED, "%s", file->not_built);
        return NULL;
    }
    library = dlopen(path, RTLD_NOW);
    if (library == NULL) {
        complain(EXIT_FAILED, "%s (%s). %s", file->needs, dlerror(), file->remedy);
        return NULL;
    }

    /* The command and its modules share structs, so their versions have to be the same. */
    version = dlsym(library, file->symbol);
    if (version == NULL || strcmp(*version, DUST_VERSION_TEXT) != 0) {
        complain(EXIT_FAILED, "%s belongs to another version of dust. Build or install dust again", path);
        return NULL;
    }
    return version;
}
