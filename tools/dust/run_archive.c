#include "tools/dust/run_archive.h"

#include <stdlib.h>

#include "tools/common/complain.h"
#include "tools/common/member_path.h"
#include "tools/dust/archiving.h"
#include "tools/dust/command.h"
#include "tools/dust/flags.h"
#include "tools/run/databases.h"
#include "vfs/util/typed.h"

#define NEEDS_ONE "an archive holds one database, so --db (DUST_DB) has to name exactly one file, without wildcards"

int run_archive_configure(const struct request *r)
{
    const char *flag = flags_any_given(r, GROUP_ARCHIVE);
    char path[REAL_PATH_SIZE];
    int rv;

    if (flag == NULL && typed_is_blank(getenv("DUST_ARCHIVE"))) {
        return EXIT_OK;
    }
    if (!databases_single(getenv("DUST_DB"), path)) { /* the variable may be meant for another command */
        return flag != NULL ? complain(EXIT_USAGE, "%s: " NEEDS_ONE, flag)
                            : complain(EXIT_OK, "warning: DUST_ARCHIVE has no effect: " NEEDS_ONE);
    }
    rv = archiving_configure(r);
    if (rv == EXIT_OK && archiving_restores() && r->bind == NULL && !is_member(path)) {
        return complain(EXIT_USAGE, "--restore-if-empty needs --bind HOST:PORT, because %s is not a member yet", path);
    }
    return rv;
}
