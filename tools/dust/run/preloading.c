#include "tools/dust/run/preloading.h"

#include "tools/dust/common/complain.h"
#include "tools/dust/common/libraries.h"

static int find(const char *library, char path[PATH_MAX])
{
    char folder[PATH_MAX];

    if (!library_find(library, folder, path)) {
        return complain(EXIT_FAILED, "cannot find %s next to this program or next to %s. Build or install dust again",
            library, path_of_libdust());
    }
    return EXIT_OK;
}

enum fit preloading_fit(const char *program)
{
    (void)program;
    return FIT_GOOD;
}

int preloading_find_run(char path[PATH_MAX])
{
    return find(RUN_LIBRARY, path);
}

int preloading_find_retry(char path[PATH_MAX])
{
    return find(RETRY_LIBRARY, path);
}

int preloading_find_data(char path[PATH_MAX])
{
    return find(DATA_LIBRARY, path);
}
