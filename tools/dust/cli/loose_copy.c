#include "tools/dust/cli/loose_copy.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "tools/dust/cli/directory.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/importable.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/shell_word.h"
#include "tools/dust/common/text.h"
#include "tools/dust/run/database_file/content.h"
#include "vfs/disk/checkpoint.h"
#include "vfs/disk/unmark.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/tree.h"

#define SEARCH_DEPTH 4U /* a mistyped path must not lead through a whole disk */

struct search {
    char top[REAL_PATH_SIZE], aside[REAL_PATH_SIZE + 64];
    bool recovers, force;
};

static bool has_member(const char *path)
{
    char first[REAL_PATH_SIZE];

    if (!member_responsible_for(path, first)) {
        return false;
    }
    return access(DATA_FILE(first, DATA_MEMBER), F_OK) == 0 || errno != ENOENT;
}

static int set_aside(const struct search *s, const char *path, struct err *e)
{
    char to[3 * REAL_PATH_SIZE];

    if (access(path, F_OK) != 0) {
        return DUST_OK;
    }
    snprintf(to, sizeof to, "%s%s", s->aside, path + strlen(s->top));
    directory_make_parents(to);
    return rename(path, to) == 0 ? DUST_OK : err_sys(e, errno, "cannot move %s to %s", path, to);
}

static int recover_file(const struct search *s, const char *path, struct err *e)
{
    char name[REAL_PATH_SIZE] = "", why[CONTENT_FINDING_SIZE];
    sqlite3_vfs *base = sqlite3_vfs_find("unix");

    if (set_aside(s, DATA_DIR(path), e) != DUST_OK) {
        return e->code;
    }

    /* A store may be older than the copy's files, and would undo them. */
    if (is_directory_member(path) || is_file_store(path)) {
        return set_aside(s, path, e);
    }
    snprintf(name, sizeof name - 1, "%s", path); /* SQLite's names end with two NULs */
    if (checkpoint_recover(base, name, e) != DUST_OK) {
        return e->code;
    }
    if (!s->force && !content_is_sound(path, why)) {
        return err_set(e, DUST_CORRUPT, "%s is not sound (%s). Use another copy, or add --force", path, why);
    }
    return unmark_copy(base, name, e);
}

/* Stops at the first database without a member or, in a recovery, at the first failure. */
static enum tree_step visit(void *search, const char *path, enum tree_kind kind)
{
    const struct search *s = search;
    struct err e;

    if (kind == TREE_DIRECTORY) {
        return has_reserved_name(path) ? TREE_NEXT : TREE_ENTER;
    }
    if (kind != TREE_FILE || !has_marks(path, false) || has_member(path)) {
        return TREE_NEXT;
    }
    if (!s->recovers) {
        return TREE_STOP;
    }
    if (recover_file(s, path, &e) != DUST_OK) {
        complain(EXIT_FAILED, "%s", e.text);
        return TREE_STOP;
    }
    return TREE_NEXT;
}

bool loose_copy_is(const char *dir)
{
    struct search s = {.recovers = false};

    if (!names_directory(dir) || has_member(first_database_named(dir, s.top))) {
        return false;
    }
    return tree_walk(real_path(dir, s.top), SEARCH_DEPTH, visit, &s);
}

int loose_copy_complain(int code, const char *dir)
{
    char *word = shell_word(dir);

    complain(code,
        "'%s' is not a member of a cluster, but has read-only copies of a member's databases. Run `dust recover "
        "--in-place %s` to make them plain, for use with dust or without it",
        dir, word != NULL ? word : dir);
    sqlite3_free(word);
    return code;
}

int loose_copy_recover(const char *dir, bool force)
{
    struct search s = {.recovers = true, .force = force};
    char real[REAL_PATH_SIZE];
    unsigned n = 0;

    snprintf(s.top, sizeof s.top, "%s", real_path(dir, real));
    do {
        snprintf(s.aside, sizeof s.aside, "%s/" SET_ASIDE_NAME "/member-%u", s.top, ++n);
    } while (access(s.aside, F_OK) == 0);
    if (directory_check_links(s.aside) != EXIT_OK || tree_walk(s.top, DATABASE_DEPTH_MAX, visit, &s)) {
        return EXIT_FAILED;
    }
    print_line("Recovered %s in place. The copy has no log, so it may lack the commits of its last seconds.", dir);
    print_line("Start the application on it, without dust or with your usual `dust run` on one machine only.");
    return EXIT_OK;
}
