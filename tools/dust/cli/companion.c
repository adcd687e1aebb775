#include "tools/dust/cli/companion.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"

/* --files leaves such a name out (tools/dust/run/files/paths.c). */
#define COMPANION_SUFFIX DATA_SUFFIX ".files"

const char *companion_of(const char *database, char out[RESTORED_PATH_SIZE])
{
    snprintf(out, RESTORED_PATH_SIZE, "%s" COMPANION_SUFFIX, database);
    return out;
}

/* Creates the directory for the files beside a database, after renaming an earlier one out of the way. */
int companion_create(const char *database, char out[RESTORED_PATH_SIZE])
{
    char earlier[RESTORED_PATH_SIZE + 16];
    unsigned n = 0;

    if (access(companion_of(database, out), F_OK) == 0) {
        do {
            snprintf(earlier, sizeof earlier, "%s.%u", out, ++n);
        } while (access(earlier, F_OK) == 0);
        if (rename(out, earlier) != 0) {
            return complain(EXIT_FAILED, "cannot rename %s to %s: %s", out, earlier, strerror(errno));
        }
        log_warning("the earlier %s is kept as %s. Delete it if it is not needed", out, earlier);
    }
    if (mkdir(out, S_IRWXU) != 0) {
        return complain(EXIT_FAILED, "cannot create %s: %s", out, strerror(errno));
    }
    ownership_give(database, out);
    return EXIT_OK;
}
