/* libdust-run.so is in the folder of libdust.so in every layout: the build folder, any prefix, and the packages. So the
 * dynamic linker's search for libdust.so serves for both, and no installation path is compiled in. */
#include "preload_path.h"

#include <dlfcn.h>
#include <link.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "command.h"

#define LIBRARY "libdust-run.so"

/* Whether the library is in the same folder as `file`. If so, `folder` and `library` hold their paths. */
static bool is_beside(const char *file, const char *name, char folder[PATH_MAX], char library[PATH_MAX])
{
    if (realpath(file, folder) == NULL) {
        return false;
    }
    *strrchr(folder, '/') = '\0';
    return snprintf(library, PATH_MAX, "%s/%s", folder, name) < PATH_MAX && access(library, R_OK) == 0;
}

static const char *path_of_libdust(void)
{
    void *dust = dlopen("libdust.so", RTLD_LAZY | RTLD_NOLOAD);
    struct link_map *map = NULL;

    return dust != NULL && dlinfo(dust, RTLD_DI_LINKMAP, (void *)&map) == 0 ? map->l_name : "libdust.so";
}

bool library_find(const char *name, char folder[PATH_MAX], char path[PATH_MAX])
{
    return is_beside("/proc/self/exe", name, folder, path) || is_beside(path_of_libdust(), name, folder, path);
}

static bool prepend_to_library_path(const char *folder)
{
    const char *before = getenv("LD_LIBRARY_PATH");
    bool alone = before == NULL || *before == '\0';
    char *path = NULL;
    bool done;

    if (asprintf(&path, "%s%s%s", folder, alone ? "" : ":", alone ? "" : before) < 0) {
        return false;
    }
    done = setenv("LD_LIBRARY_PATH", path, 1) == 0;
    free(path);
    return done;
}

int preload_path_prepare(char out[PATH_MAX])
{
    char folder[PATH_MAX];

    if (!library_find(LIBRARY, folder, out)) {
        return complain(EXIT_FAILED,
            "cannot find " LIBRARY " next to this program or next to %s. Build or install dust again",
            path_of_libdust());
    }

    /* The dynamic linker splits LD_PRELOAD at spaces and colons, and LD_LIBRARY_PATH at colons and semicolons. It skips
     * what it then cannot find, and the program would run without dust. */
    if (strpbrk(folder, " :") == NULL) {
        return EXIT_OK;
    }
    if (strpbrk(folder, ":;") != NULL) {
        return complain(EXIT_FAILED,
            "cannot preload %s, because its path contains a colon or a semicolon. Move dust to another folder", out);
    }
    snprintf(out, PATH_MAX, LIBRARY);
    return prepend_to_library_path(folder) ? EXIT_OK : complain(EXIT_FAILED, "out of memory");
}
