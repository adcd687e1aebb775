#include "ext/member/moved_database.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "raft/identity/moved_label.h"
#include "raft/node/database_calls.h"
#include "raft/node/node.h"
#include "raft/node/rename_calls.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/off_stack.h"

struct move {
    const char *path;
    int root_len; /* of the part of `path` before the name */
    struct label label, other;
    struct renaming renaming;
    struct node_database *list;
    unsigned n;
    char scratch[PATH_SIZE + DATABASE_NAME_MAX + 8];
};

static const char *below_root(struct move *m, const char *name, const char *suffix)
{
    snprintf(m->scratch, sizeof m->scratch, "%.*s%s%s", m->root_len, m->path, name, suffix);
    return m->scratch;
}

/* Is the directory gone, and are all of its databases below the new one? */
static bool has_moved_whole(struct move *m, const struct renaming *r)
{
    char name[DATABASE_NAME_MAX + 1];
    struct stat st;

    if (lstat(below_root(m, r->from, ""), &st) == 0 || errno != ENOENT) {
        return false;
    }
    for (unsigned i = 1; i < m->n; i++) {
        const struct listing *l = &m->list[i].listing;

        if (renaming_apply(r, l->name, name) &&
            (label_load(below_root(m, name, DATA_SUFFIX), &m->other, NULL) != DUST_OK || m->other.id != l->id)) {
            return false;
        }
    }
    return true;
}

/* Works out what was moved: the highest directory that has moved as a whole, or else the file alone. */
static void choose_renaming(struct move *m, const char *name)
{
    const char *former = m->label.name;
    struct renaming r = {.is_directory = true};

    snprintf(m->renaming.from, sizeof m->renaming.from, "%s", former);
    snprintf(m->renaming.to, sizeof m->renaming.to, "%s", name);

    /* Walk back along the end that both names share. Each slash there gives a pair of directories that may have been
     * renamed. */
    for (size_t i = strlen(former), k = strlen(name); i > 1 && k > 1 && former[i - 1] == name[k - 1]; i--, k--) {
        if (former[i - 1] == '/') {
            snprintf(r.from, sizeof r.from, "%.*s", (int)i - 1, former);
            snprintf(r.to, sizeof r.to, "%.*s", (int)k - 1, name);
            m->renaming = has_moved_whole(m, &r) ? r : m->renaming;
        }
    }
}

/* The name of the label's database in the catalog, or "". */
static const char *present_name(const struct move *m)
{
    for (unsigned i = 1; i < m->n; i++) {
        if (m->list[i].listing.id == m->label.id) {
            return m->list[i].listing.name;
        }
    }
    return "";
}

/* Has the cluster rename the moved database, if the catalog still has it under the label's name. DUST_NOTFOUND: another
 * connection has been faster. */
static int follow(struct move *m, struct node *n, const char *name, uint64_t token, uint32_t timeout_ms, struct err *e)
{
    const struct rename_request request = {
        .from = m->renaming.from, .to = m->renaming.to, .id = m->label.id, .token = token, .timeout_ms = timeout_ms};
    unsigned count;

    if (strcmp(present_name(m), name) == 0) {
        return DUST_OK; /* the label is about to be written */
    }
    if (strcmp(present_name(m), m->label.name) != 0) {
        return err_set(e, DUST_REFUSED,
            "%s has the state directory of the database %s, which was dropped or renamed. Delete %s" DATA_SUFFIX
            " to use the file as a new database",
            m->path, m->label.name, m->path);
    }
    choose_renaming(m, name);
    return node_rename_databases(n, &request, &count, e);
}

/* Renames a database in the cluster if its label shows that its files were moved to this path without dust. */
int moved_database_follow(
    struct hosted *first, const char *name, const char *path, uint64_t token, uint32_t timeout_ms, struct err *e)
{
    OFF_STACK(struct move, m, 1);
    int rv;

    m->path = path;
    m->root_len = (int)(strlen(path) - strlen(name));

    /* Nothing was moved here unless the label has another name, and belongs to this member. */
    if (label_load(below_root(m, name, DATA_SUFFIX), &m->label, NULL) != DUST_OK || strcmp(m->label.name, name) == 0 ||
        !moved_label_find(path, &m->label, m->scratch) || strcmp(m->scratch, first->db->path) != 0) {
        return DUST_OK;
    }

    /* Another member may have renamed or dropped the database, so the catalog has to be current. */
    rv = node_catch_up(first->node, timeout_ms, e);
    if (rv == DUST_OK) {
        rv = node_databases(first->node, &m->list, &m->n, e);
    }
    if (rv == DUST_OK) {
        rv = follow(m, first->node, name, token, timeout_ms, e);
    }
    node_databases_free(m->list, m->n);

    /* Another connection has renamed it first, so the open starts again. */
    if (rv == DUST_NOTFOUND) {
        return e->code = DUST_AGAIN;
    }
    return rv == DUST_EXISTS ? e->code = DUST_REFUSED : rv;
}
