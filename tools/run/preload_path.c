#include "tools/run/preload_path.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/common/complain.h"
#include "tools/common/libraries.h"

static int prepend(const char *variable, const char *item)
{
    const char *before = getenv(variable);
    bool alone = before == NULL || *before == '\0';
    char *list = NULL;
    bool done = asprintf(&list, "%s%s%s", item, alone ? "" : ":", alone ? "" : before) >= 0;

    done = done && setenv(variable, list, 1) == 0;
    free(list);
    return done ? EXIT_OK : complain(EXIT_FAILED, "out of memory");
}

int preload_path_add(const char *library)
{
    char folder[PATH_MAX], path[PATH_MAX];

    if (!library_find(library, folder, path)) {
        return complain(EXIT_FAILED, "cannot find %s next to this program or next to %s. Build or install dust again",
            library, path_of_libdust());
    }

    /* The dynamic linker splits LD_PRELOAD at spaces and colons, and LD_LIBRARY_PATH at colons and semicolons. It skips
     * what it then cannot find, and the program would run without dust. */
    if (strpbrk(folder, " :") == NULL) {
        return prepend("LD_PRELOAD", path);
    }
    if (strpbrk(folder, ":;") != NULL) {
        return complain(EXIT_FAILED,
            "cannot preload %s, because its path contains a colon or a semicolon. Move dust to another folder", path);
    }
    return prepend("LD_LIBRARY_PATH", folder) == EXIT_OK ? prepend("LD_PRELOAD", library) : EXIT_FAILED;
}
