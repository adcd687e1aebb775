#include "tools/dust/host/shared_folders.h"

#include <stdio.h>
#include <string.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/member_file.h"
#include "vfs/paths/patterns.h"

struct check {
    struct member_file file;
    struct err e;
};

static bool is_shared(void *ctx, const char *stem, bool is_file)
{
    struct check *c = ctx;
    size_t len = is_file ? (size_t)(patterns_file_name(stem) - stem) : strlen(stem);
    char dir[PATH_SIZE];

    len -= len != 0 && stem[len - 1] == '/';
    snprintf(dir, sizeof dir, "%.*s", (int)len, stem);
    return member_api->claim_directory(c->file.f, dir, &c->e) == DUST_REFUSED;
}

int shared_folders_check(const char *first, const char *patterns)
{
    struct check c;
    bool is_refused;

    if (member_file_open(&c.file, first, &c.e) != DUST_OK) {
        return EXIT_OK; /* the member looks again at each database that it opens */
    }
    is_refused = patterns_visit_stems(patterns, is_shared, &c);
    member_file_close(&c.file);
    return is_refused ? complain(EXIT_FAILED, "%s", c.e.text) : EXIT_OK;
}
