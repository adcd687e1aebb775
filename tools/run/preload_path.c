#include "tools/run/preload_path.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/common/complain.h"
#include "tools/common/libraries.h"

#define LIBRARY "libdust-run.so"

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
