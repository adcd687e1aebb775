#include "tools/dust/run/database_file/rename_intent.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/run/database_file/names.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/tree.h"

#define BETWEEN '\t' /* no database's name has a control character */

struct finishing {
    rename_finish_fn finish;
    const void *ctx;
};

static const char *below_top(const char *path)
{
    return path + strlen(data_scope_directory()) + 1;
}

static const char *intent_of(const char *from, char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, "%s/" RENAME_INTENT_PREFIX "%016" PRIx64 "-dust", data_scope_directory(),
        names_hash(below_top(from)));
    return out;
}

void rename_intent_note(const char *from, const char *to)
{
    char intent[PATH_MAX], names[PATH_MAX];

    if (data_scope_has(from) && data_scope_has(to)) {
        snprintf(names, sizeof names, "%s%c%s", below_top(from), BETWEEN, below_top(to));
        unlink(intent_of(from, intent));
        (void)!symlink(names, intent);
    }
}

void rename_intent_remove(const char *from)
{
    char intent[PATH_MAX];

    if (data_scope_has(from)) {
        unlink(intent_of(from, intent));
    }
}

/* The program's user can write an intent, so a name must not lead out of the directory, by `..` or by a link. */
static bool resolve(const char *name, char out[PATH_SIZE])
{
    char real[PATH_SIZE];

    if (snprintf(out, PATH_SIZE, "%s/%s", data_scope_directory(), name) > DATABASE_PATH_MAX) {
        return false;
    }
    return path_resolve(out, real) && strcmp(out, real) == 0 && data_scope_has(out);
}

static enum tree_step finish_one(void *finishing, const char *path, enum tree_kind kind)
{
    const struct finishing *f = finishing;
    char names[PATH_MAX] = "", from[PATH_SIZE], to[PATH_SIZE], *second;

    (void)kind;
    if (!is_rename_intent(path) || readlink(path, names, sizeof names - 1) < 0) {
        return TREE_NEXT;
    }
    second = strchr(names, BETWEEN);
    if (second == NULL) {
        return TREE_NEXT;
    }
    *second++ = '\0';
    if (resolve(names, from) && resolve(second, to)) {
        f->finish(f->ctx, from, to);
    }
    unlink(path);
    return TREE_NEXT;
}

void rename_intent_finish_all(rename_finish_fn finish, const void *ctx)
{
    if (data_scope_is_set()) {
        tree_walk(data_scope_directory(), 1, finish_one, &(struct finishing){finish, ctx});
    }
}
