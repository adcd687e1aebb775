#include "tools/dust/run_archive.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/common/complain.h"
#include "tools/common/member_path.h"
#include "tools/dust/archiving.h"
#include "tools/dust/command.h"
#include "tools/dust/flags.h"
#include "tools/run/databases.h"
#include "vfs/util/typed.h"

#define NEEDS_ONE "an archive holds one database, so --db (DUST_DB) has to name exactly one file, without wildcards"

struct named {
    char path[REAL_PATH_SIZE];
    bool is_ambiguous;
};

static void note_database(void *ctx, const char *path, bool may_create)
{
    struct named *named = ctx;

    (void)may_create;
    named->is_ambiguous = named->is_ambiguous || (named->path[0] != '\0' && strcmp(named->path, path) != 0);
    snprintf(named->path, sizeof named->path, "%s", path);
}

int run_archive_configure(const struct request *r)
{
    const char *list = getenv("DUST_DB"), *flag = flags_any_given(r, GROUP_ARCHIVE);
    struct named named = {.is_ambiguous = false};
    int rv;

    if (flag == NULL && typed_is_blank(getenv("DUST_ARCHIVE"))) {
        return EXIT_OK;
    }
    if (list != NULL && strpbrk(list, "*?[") == NULL) {
        databases_find(list, false, note_database, &named);
    }
    if (named.path[0] == '\0' || named.is_ambiguous) { /* the variable may be meant for another command */
        return flag != NULL ? complain(EXIT_USAGE, "%s: " NEEDS_ONE, flag)
                            : complain(EXIT_OK, "warning: DUST_ARCHIVE has no effect: " NEEDS_ONE);
    }
    rv = archiving_configure(r);
    if (rv == EXIT_OK && archiving_restores() && r->bind == NULL && !is_member(named.path)) {
        return complain(
            EXIT_USAGE, "--restore-if-empty needs --bind HOST:PORT, because %s is not a member yet", named.path);
    }
    return rv;
}
