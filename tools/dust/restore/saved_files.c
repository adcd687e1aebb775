#include "tools/dust/restore/saved_files.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/cli/destination.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/export.h"
#include "tools/dust/run/files/superseded.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/pack_files.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/tree.h"

struct store_search {
    int (*visit)(const char *store, void *ctx);
    void *ctx;
    int result;
};

static enum tree_step visit_if_store(void *ctx, const char *path, enum tree_kind kind)
{
    struct store_search *search = ctx;

    if (kind == TREE_DIRECTORY) {
        return TREE_ENTER;
    }
    if (kind == TREE_FILE && is_file_index(path)) {
        search->result = search->visit(path, search->ctx);
    }
    return search->result == 0 ? TREE_NEXT : TREE_STOP;
}

int saved_files_visit_stores(const char *dir, unsigned depth, int (*visit)(const char *store, void *ctx), void *ctx)
{
    struct store_search search = {visit, ctx, 0};

    tree_walk(dir, depth, visit_if_store, &search);
    return search.result;
}

static int move(const char *from, const char *to)
{
    if (rename(from, to) != 0) {
        return complain(EXIT_FAILED, "cannot rename %s to %s: %s", from, to, strerror(errno));
    }
    return EXIT_OK;
}

static int withdraw_before(const char *other, void *store)
{
    return strcmp(other, store) != 0 ? superseded_withdraw(store, other) : EXIT_OK;
}

static int withdraw_if_superseded(const char *store, void *unused)
{
    char dir[PATH_SIZE];

    (void)unused;
    return saved_files_visit_stores(names_directory_of(store, dir), 1, withdraw_before, (void *)store);
}

static int export_store(const char *store, void *top)
{
    return export_files(store, top, names_is_plain_database); /* the directory has nothing else yet */
}

int saved_files_export(const char *dir)
{
    char real[REAL_PATH_SIZE];
    const char *top = destination_real_path(dir, real);
    int rv = saved_files_visit_stores(top, DATABASE_DEPTH_MAX, withdraw_if_superseded, NULL);

    if (rv != EXIT_OK) {
        return rv;
    }
    return saved_files_visit_stores(top, DATABASE_DEPTH_MAX, export_store, (void *)top);
}

/* Moves a pack into the member's directory, unless a former cluster's copy of the same name is there. */
static int take_pack(const char *pack, void *dir)
{
    char path[RESTORED_PATH_SIZE];

    snprintf(path, sizeof path, "%s/%s", (const char *)dir, patterns_file_name(pack));
    if (access(path, F_OK) == 0 || is_member(path)) {
        return complain(
            EXIT_FAILED, "the new cluster begins with the files in %s. Move the former one's %s* away", pack, path);
    }
    return move(pack, path);
}

/* Moves a store with its packs into the member's directory. The index goes last, so that an interrupted move is
 * repeated. */
static int take_store(const char *store, void *dir)
{
    char path[RESTORED_PATH_SIZE];

    snprintf(path, sizeof path, "%s/%s", (const char *)dir, patterns_file_name(store));
    if (access(path, F_OK) == 0 || is_member(path)) {
        return complain(
            EXIT_FAILED, "the new cluster begins with the files in %s. Move the former one's %s* away", store, path);
    }
    if (pack_files_visit(store, take_pack, dir) != EXIT_OK) {
        return EXIT_FAILED;
    }
    return move(store, path);
}

int saved_files_take_stores(const char *first)
{
    char companion[RESTORED_PATH_SIZE], dir[PATH_SIZE];

    names_directory_of(first, dir);
    return saved_files_visit_stores(companion_of(first, companion), 1, take_store, dir);
}
