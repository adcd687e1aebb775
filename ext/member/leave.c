/* What a leave leaves behind if it is cut short, and how it is found again:
 *   1. app.db unmarked    the folder is not that of such a file: refused, with what to delete
 *   2. `member` removed   a folder without `member`: refused, with what to delete
 *   3. folder removed     an ordinary database */
#include "ext/member/leave.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/member/departure.h"
#include "ext/util/leaving.h"
#include "raft/identity/root.h"
#include "raft/node/database_calls.h"
#include "raft/node/node.h"
#include "vfs/format/new_header.h"
#include "vfs/util/clock.h"
#include "vfs/util/off_stack.h"
#include "vfs/util/path.h"
#include "vfs/paths/placeholder.h"

#define QUEUE_LOOK_NS 10000000

/* Out of the cluster, unless it is out already: it was removed by others, or by an earlier try that got no further. Only
 * one that knows itself to be the only one need not ask: whose join was cut short knows nobody, but is known. */
static int take_out(struct hosted *h, bool *alone, struct err *e)
{
    uint32_t timeout_ms = h->db->options.timeout_ms;
    struct node_member *list;
    unsigned n;
    int rv;

    *alone = false;
    if (node_was_removed(h->node)) {
        return DUST_OK;
    }
    rv = node_members(h->node, &list, &n, e);
    if (rv != DUST_OK) {
        return node_was_removed(h->node) ? DUST_OK : rv;
    }
    *alone = n == 1 && list[0].is_self;
    free(list);
    rv = *alone ? DUST_OK : node_catch_up(h->node, timeout_ms, e);
    if (rv == DUST_OK && !*alone) {
        rv = node_change(h->node, CHANGE_REMOVE, h->db->origin, timeout_ms, e);
    }
    if (rv == DUST_OK || rv == DUST_NOTFOUND || node_was_removed(h->node)) {
        return DUST_OK; /* (the answer may have come behind the news) */
    }
    if (n == 0) {
        err_add(e,
            ". This member's join was interrupted. Try again when a majority is up; or run dust_remove(%llu) on "
            "another member, then delete this database and its state directory %s",
            (unsigned long long)h->db->origin, h->db->dir);
    } else if (rv == DUST_NOLEADER) {
        err_add(e,
            " (If the other members are permanently lost, use dust_recover(src, dest) to copy the data into a plain "
            "database.)");
    }
    return rv;
}

static int half_left(int code, struct err *e)
{
    err_add(e, "; the member is no longer in its cluster: run SELECT dust_leave() again to turn the file into a "
               "plain database");
    return code;
}

/* Out of the cluster, and app.db complete but for what is written meanwhile. That may take long enough for somebody to join
 * an only member: then it is none any more. */
static int depart(struct hosted *h, struct err *e)
{
    bool alone;
    int rv;

    do {
        rv = take_out(h, &alone, e);
        if (rv != DUST_OK) {
            return rv;
        }
        rv = node_checkpoint(h->db, e);
        if (rv != DUST_OK) {
            return node_was_removed(h->node) ? half_left(rv, e) : rv;
        }
        rv = alone ? node_change(h->node, CHANGE_CLOSE, h->db->origin, h->db->options.timeout_ms, e) : DUST_OK;
    } while (rv == DUST_EXISTS);
    if (rv == DUST_OK) {
        departure_announce(h->db->path, h->db->dir, !alone);
    }
    return rv;
}

/* An ordinary database has no checksums: what is damaged would be served, and nothing would tell any more. */
static int check(struct hosted *h, struct err *e)
{
    int rv = database_whole(h->db, e);

    if (rv == DUST_CORRUPT) {
        err_add(e,
            ". If there is another member, wait until the page has been fetched from it and try again. Otherwise close "
            "the database and use dust_recover(src, dest, 'force') to copy the data, corrupt page included, into a "
            "plain database");
    }
    return rv;
}

/* Without this note, a data directory beside an unmarked file would look like a restored backup, and the file would become
 * a member again (replaced.c). Leaving has to work on a full disk too, so a failure is ignored. */
static void note_leaving(const struct database *db)
{
    struct member self;

    if (member_load(db->dir, &self, NULL) == DUST_OK && member_is_alone(&self)) {
        self.state = MEMBER_LEAVING;
        member_save(db->dir, &self, NULL);
    }
}

/* A member that was removed cannot commit them any more. */
static int await_queued_writes(struct hosted *h, int sign, struct err *e)
{
    uint64_t until = clock_ms() + h->db->options.timeout_ms;

    while (leaving_sees(sign, LEAVING_POSTPONED) && !node_was_removed(h->node)) {
        if (clock_ms() >= until) {
            return err_set(e, DUST_BUSY,
                "this member's HTTP server has queued writes that are not committed yet, so the member has not left. "
                "Try again when the cluster has a leader and the write lock is free");
        }
        nanosleep(&(struct timespec){.tv_nsec = QUEUE_LOOK_NS}, NULL);
    }
    return DUST_OK;
}

/* It is a link to the first database, or that database itself, which is kept if somebody has put a table into it. */
static void remove_directory_member(const struct root *root, const char *first)
{
    char path[PATH_SIZE + 16], target[PATH_SIZE];
    struct stat st;

    snprintf(path, sizeof path, "%s/" DIRECTORY_MEMBER, root->dir);
    if (path_resolve(path, target) && strcmp(target, first) == 0 && lstat(path, &st) == 0 &&
        (S_ISLNK(st.st_mode) || st.st_size <= DEFAULT_PAGE_SIZE)) {
        unlink(path);
    }
}

static int leave_behind_sign(struct hosted *h, int sign, struct err *e)
{
    OFF_STACK(struct root, root, 1);
    int rv = DUST_OK;

    if (atomic_load(&h->gone)) {
        return DUST_OK;
    }
    if (!atomic_load(&h->db->left)) {
        rv = placeholder_use(h->db->path, e); /* the data directory is going to be removed */
        rv = rv == DUST_OK ? check(h, e) : rv;
        node_settle_databases(h->node, h->db->options.timeout_ms);
        rv = rv == DUST_OK ? await_queued_writes(h, sign, e) : rv;
        if (rv == DUST_OK) {
            rv = depart(h, e);
        }
        if (rv == DUST_OK && (rv = node_release_databases(h->node, h->db->options.timeout_ms, e)) != DUST_OK) {
            return half_left(rv, e);
        }
        if (rv != DUST_OK) {
            return rv;
        }
        atomic_store(&h->db->left, true);
        node_halt(h->node);
        store_set_durable(h->db->store, UINT64_MAX, &(struct vid){{0}}); /* app.db need not wait for the log any more */
    }
    rv = node_checkpoint(h->db, e); /* others may have written until it was halted */
    if (rv == DUST_OK) {
        note_leaving(h->db);
        rv = database_end(h->db, e);
    }
    if (rv != DUST_OK) {
        return half_left(rv, e);
    }
    (void)root_load(h->db->path, root, NULL);
    rv = registry_part(h, e);
    remove_directory_member(root, h->db->path);
    return rv;
}

int leave_cluster(struct hosted *h, struct err *e)
{
    int sign = leaving_raise(h->db->dir, LEAVING_UNDER_WAY);
    int rv = leave_behind_sign(h, sign, e);

    leaving_lower(sign);
    return rv;
}
