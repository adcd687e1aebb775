#include "tools/dust/run_archive.h"

#include <stdlib.h>

#include "tools/common/complain.h"
#include "tools/common/member_path.h"
#include "tools/dust/archiving.h"
#include "tools/dust/command.h"
#include "tools/dust/flags.h"
#include "tools/run/shared_member.h"
#include "vfs/util/typed.h"

int run_archive_configure(const struct request *r)
{
    const char *flag = flags_any_given(r, GROUP_ARCHIVE), *path = shared_member();
    int rv;

    if (flag == NULL && typed_is_blank(getenv("DUST_ARCHIVE"))) {
        return EXIT_OK;
    }
    if (path == NULL) { /* the variable may be meant for another command */
        return flag != NULL ? complain(EXIT_USAGE, "%s: " NEEDS_ONE_MEMBER, flag)
                            : complain(EXIT_OK, "warning: DUST_ARCHIVE has no effect: " NEEDS_ONE_MEMBER);
    }
    rv = archiving_configure(r);
    if (rv == EXIT_OK && archiving_restores() && r->bind == NULL && !is_member(path)) {
        return complain(EXIT_USAGE, "--restore-if-empty needs --bind HOST:PORT, because %s is not a member yet", path);
    }
    return rv;
}
