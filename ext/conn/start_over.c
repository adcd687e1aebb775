#include "ext/conn/start_over.h"

#include <errno.h>
#include <sqlite3ext.h>

#include "ext/conn/lookup.h"
#include "ext/member/begin.h"
#include "raft/identity/root.h"
#include "vfs/file/forked.h"

bool start_over_possible(struct conn *c, struct hosted *h, bool join)
{
    const struct dfile *f = lookup_file(c);
    int inherited = h != NULL ? atomic_load(&h->inherited) : INHERITED_NOT;
    struct head_info head;

    if (inherited == INHERITED_NOT || (join && inherited != INHERITED_EMPTY) || f == NULL ||
        f->lock != SQLITE_LOCK_NONE || atomic_load(&h->db->n_files) != 1 || atomic_load(&h->node) == NULL ||
        !atomic_load(&h->db->alone) || root_is_fixed(h->db->path)) {
        return false;
    }
    store_agreed(h->db->store, &head);
    return !join || head.index == 0; /* a join must not discard what was written meanwhile */
}

/* Leaves the unused single-member cluster, starts or joins one with the given options, and moves the connection to the
 * new member. */
int start_over(struct conn *c, const struct start_options *o, struct hosted **h, struct err *e)
{
    struct dfile *f = lookup_file(c);
    struct database *old = f->db;
    const char *path = old->path;
    int rv = begin_check_own(o, e);

    /* The options were checked first, so that a mistake in them leaves the old member as it is. */
    if (rv == DUST_OK) {
        rv = registry_leave(*h, e);
    }

    /* Only an empty file can join. start_over_possible has checked that this one holds no data. */
    if (rv == DUST_OK && o->join != NULL && truncate(path, 0) != 0) {
        rv = err_sys(e, errno, "cannot empty %s", path);
    }
    if (rv == DUST_OK) {
        rv = o->join != NULL ? registry_join(c->lib, path, o, h, e) : registry_start(c->lib, path, o, h, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    /* Give back what the file holds in the old member. Then, as in a forked child, bind it to the one at its path. */
    (void)users_remove(&old->users, f->is_bystander);
    file_let_go(f);
    file_forked(f);
    rv = file_rejoin(f, e);
    if (rv == DUST_OK) {
        *h = f->db->owner;
        registry_unpin(old);
    }
    return rv;
}
