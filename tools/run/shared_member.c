#include "tools/run/shared_member.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/identity/database_name.h"
#include "raft/identity/member.h"
#include "raft/util/address_input.h"
#include "tools/common/complain.h"
#include "tools/common/first_database.h"
#include "tools/common/importable.h"
#include "tools/common/member_path.h"
#include "tools/run/databases.h"
#include "vfs/util/patterns.h"
#include "vfs/util/typed.h"

static char chosen[REAL_PATH_SIZE];
static bool has_several;

const char *shared_member(void)
{
    return chosen[0] != '\0' ? chosen : NULL;
}

bool shared_member_has_several(void)
{
    return has_several;
}

bool shared_member_is(const char *path)
{
    char own[REAL_PATH_SIZE], other[REAL_PATH_SIZE];

    return has_several && strcmp(first_database(chosen, own), first_database(path, other)) == 0;
}

struct census {
    char any[REAL_PATH_SIZE], at_address[REAL_PATH_SIZE];
    bool are_several;
};

static bool listens_at_bind(const char *first)
{
    const char *bind = getenv("DUST_BIND");
    char dir[REAL_PATH_SIZE + 8];
    struct address address;
    struct member self;

    snprintf(dir, sizeof dir, "%s-dust", first);
    return bind != NULL && address_read(bind, &address, NULL) == DUST_OK && member_load(dir, &self, NULL) == DUST_OK &&
           strcmp(address.text, self.bind) == 0;
}

static void count(void *ctx, const char *path, bool may_create)
{
    struct census *c = ctx;

    (void)may_create;
    if (is_member(path)) {
        c->are_several = c->are_several || (c->any[0] != '\0' && strcmp(c->any, path) != 0);
        snprintf(c->any, sizeof c->any, "%s", path);
        if (listens_at_bind(path)) {
            snprintf(c->at_address, sizeof c->at_address, "%s", path);
        }
    }
}

/* The member's options apply only to a file that DUST_DB matches. */
static bool add_to_list(const char *list, const char *path)
{
    size_t n = strlen(list);
    const char *trimmed = typed_trim(list, &n);
    char *longer = NULL;
    bool is_set;

    if (asprintf(&longer, "%.*s:%s", (int)n, trimmed, path) < 0) {
        return false;
    }
    is_set = setenv("DUST_DB", longer, 1) == 0;
    free(longer);
    return is_set;
}

static bool may_begin_at(const char *root)
{
    return !typed_is_blank(getenv("DUST_BIND")) && root[1] != '\0' && strpbrk(root, "*?[\\:,;\n") == NULL;
}

/* The first database cannot be dropped, and the largest is the most likely to stay. */
static void choose_largest(void *size, const char *path, bool may_create)
{
    struct stat st;

    (void)may_create;
    if (stat(path, &st) == 0 && st.st_size > *(off_t *)size && is_importable(path)) {
        *(off_t *)size = st.st_size;
        snprintf(chosen, sizeof chosen, "%s", path);
    }
}

static void choose_for_several(const char *list, bool is_needed)
{
    bool shares = is_needed || databases_share_address();
    char root[PATH_MAX], path[PATH_MAX + 16];
    bool is_anchored = databases_root(list, root);
    struct census found = {.are_several = false};

    snprintf(path, sizeof path, "%s/" DIRECTORY_MEMBER, root);
    if (directory_member_above(path, chosen) &&
        (is_member(path) || !databases_share_address() || listens_at_bind(chosen))) {
        return;
    }
    chosen[0] = '\0';
    if (!shares) {
        return;
    }
    databases_find(list, true, count, &found);
    if (found.any[0] != '\0') {
        memcpy(chosen, found.are_several ? found.at_address : found.any, sizeof chosen);
    } else if (is_needed && may_begin_at(root)) {
        memcpy(chosen, path, sizeof chosen);
    } else if (!is_needed && is_anchored) {
        databases_find_files(list, choose_largest, &(off_t){0});
    }
}

int shared_member_choose(bool is_needed)
{
    const char *list = getenv("DUST_DB"), *named = getenv("DUST_MEMBER");
    bool is_told;

    if (list == NULL || typed_is_blank(list)) {
        return EXIT_OK;
    }
    if (!typed_is_blank(named)) {
        first_database_named(named, chosen);
    } else if (databases_single(list, chosen)) {
        return EXIT_OK;
    } else {
        chosen[0] = '\0';
        choose_for_several(list, is_needed);
    }
    has_several = chosen[0] != '\0';
    if (!has_several) {
        return EXIT_OK;
    }
    is_told = patterns_match(list, chosen) || add_to_list(list, chosen);
    if (is_told && is_member(chosen) && !is_directory_member(chosen)) {
        is_told = setenv("DUST_MEMBER", chosen, 1) == 0;
    }
    return is_told ? EXIT_OK : complain(EXIT_FAILED, "out of memory");
}
