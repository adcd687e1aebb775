#include "tools/dust/common/dropped_copies.h"

#include <string.h>

#include "raft/identity/database_name.h"
#include "vfs/util/clock.h"
#include "vfs/util/tree.h"

struct search {
    struct path_rules rules;
    uint64_t until_ms;
    void (*visit)(void *ctx, const struct dropped_copy *copy);
    void *ctx;
    bool has_replaced; /* it visits the copies of replaced databases too */
};

/* Passes a file on if it is the copy of a dropped database. It skips data directories, and stops when the time is
 * up. */
static enum tree_step visit_name(void *ctx, const char *path, enum tree_kind kind)
{
    const struct search *s = ctx;
    enum suffix suffix = path_suffix(path, strlen(path), NULL);
    struct dropped_copy copy = {.path = path};

    if (clock_ms() >= s->until_ms) {
        return TREE_STOP;
    }
    if (suffix == SUFFIX_NONE || path_kind_of(path, &s->rules) != KIND_DUSTS) {
        return TREE_ENTER;
    }
    if (kind == TREE_FILE && (suffix == SUFFIX_DROPPED || (suffix == SUFFIX_REPLACED && s->has_replaced)) &&
        lstat(path, &copy.st) == 0) {
        s->visit(s->ctx, &copy);
    }
    return TREE_NEXT;
}

void dropped_copies_visit(const char *first, const char *directory, uint64_t until_ms,
    void (*visit)(void *ctx, const struct dropped_copy *copy), void *ctx)
{
    tree_walk(
        directory, DATABASE_DEPTH_MAX, visit_name, &(struct search){{.member = first}, until_ms, visit, ctx, false});
}

static void record(void *first, const struct dropped_copy *copy)
{
    path_record_copy(first, copy->path);
}

void dropped_copies_begin_records(const char *first, const char *directory, bool is_new_member)
{
    if (!is_new_member && !path_records_are_complete(first)) {
        struct search all = {{.member = first}, UINT64_MAX, record, (void *)first, true};

        tree_walk(directory, DATABASE_DEPTH_MAX, visit_name, &all);
    }
    path_records_complete(first);
}
