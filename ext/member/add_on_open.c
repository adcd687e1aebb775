/* Opening a file that belongs to a member, or turns out to: the member's first database is opened as any other (open.c),
 * which may start or join the cluster, and the file is then added to it (added_registry.h).
 *
 * Invariant: a file joins as the first database only if the leader accepts its name. Otherwise the leader names the
 * right one, and this file becomes a database of its own. */
#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/member/added_registry.h"
#include "ext/member/open_impl.h"
#include "ext/member/opener.h"
#include "raft/databases/placement.h"
#include "vfs/disk/unmark.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/off_stack.h"
#include "vfs/util/path.h"

/* Opens op->first, with the options of the database that was asked for. */
static int open_first(struct opening *op, bool is_probe, struct hosted **out, struct err *e)
{
    struct opening *inner = malloc(sizeof *inner);
    int rv;

    *out = NULL;
    if (inner == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    *inner = (struct opening){.lib = op->lib,
        .uri = op->uri,
        .name = op->first,
        .flags = opening_may_write(op) ? SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE : SQLITE_OPEN_READONLY,
        .begun_ms = op->begun_ms,
        .is_probe = is_probe};
    rv = opening_run(inner, e);
    *out = rv == DUST_OK ? inner->h : NULL;
    assert(*out == NULL || atomic_load(&(*out)->db->n_files) > 0);
    memcpy(op->first_name, inner->first_name, sizeof op->first_name);
    free(inner);
    return rv;
}

/* Has the connection prepare its file, and ignores a refusal if the file has become an added database. Another process
 * may import the file meanwhile, and so lock it or give it the header marker. */
static int prepare_unless_added(struct opening *op, const struct start_options *o, struct err *e)
{
    int rv = op->plain->prepare(op->plain->ctx, o, e);

    return rv == DUST_REFUSED && label_exists(op->name) ? DUST_OK : rv;
}

/* Adds a file that a connection has opened without dust. The connection has the file open already, so only it can take
 * the file out of WAL mode. */
static int add_through_connection(struct opening *op, struct hosted *first, struct err *e)
{
    struct start_options o = {.join = ""};
    int rv = prepare_unless_added(op, &o, e);

    /* The file was first prepared as for a join, which leaves a blank one empty. So the cluster's database can take its
     * place, if there is one. */
    if (rv == DUST_OK) {
        rv = added_registry_open(first, op->name, false, &op->h, e);
    }
    if (rv != DUST_NOTFOUND) {
        return rv;
    }

    /* The cluster lacks the name. Prepare the file as for a start, and import it. */
    o.join = NULL;
    rv = unmark_inspect(op->lib->base, op->name).kind == FILE_PLAIN ? prepare_unless_added(op, &o, e) : DUST_OK;
    return rv == DUST_OK ? added_registry_open(first, op->name, true, &op->h, e) : rv;
}

/* Decides the outcome of an open whose member does not exist. A file that was added to it earlier can still be read. */
static int lacks_member(struct opening *op, struct err *e)
{
    if (op->own_state != PATH_ADDED) {
        return !opening_may_write(op)
                   ? DUST_OK
                   : err_set(e, DUST_MISUSE, "%s cannot be added to %s, which is not a member: start that first",
                         op->name, op->first);
    }
    err_set(e, DUST_REFUSED,
        "%s belongs to the member %s, which is not there. Put that back, or run `dust recover %s NEW.db` to make a "
        "plain database from it",
        op->name, op->first, op->name);
    return access(op->name, F_OK) == 0 ? opening_read_with_warning(op, e) : DUST_REFUSED;
}

/* Opens the database as one of the member, and creates or imports it if the connection may. Without SQLITE_OPEN_CREATE,
 * a file is imported only if it is there after the member has denied having the name. Until then it may be that of a
 * database that is being dropped. */
static int open_or_add(struct opening *op, struct hosted *first, struct err *e)
{
    bool may_create = opening_may_write(op) && (op->flags & SQLITE_OPEN_CREATE) != 0;
    bool creates_data = may_create && op->own_state != PATH_ADDED && !is_file_store(op->name) &&
                        ownership_is_per_database(first->db->path, op->name) && access(op->name, F_OK) != 0;
    bool is_commands = creates_data && &dust_opener != NULL;
    int rv = added_registry_open(first, op->name, may_create && !is_commands, &op->h, e);
    struct stat st;

    /* The member has created the file, and left it private. */
    if (rv == DUST_OK && creates_data && !is_commands) {
        ownership_apply_umask(op->name, ownership_own_umask());
    }

    /* The command also opens a database to move it back, which has to keep its rights. For a new one, the first database shows the
     * application's umask. */
    if (rv == DUST_NOTFOUND && is_commands) {
        rv = added_registry_open(first, op->name, true, &op->h, e);
        if (rv == DUST_OK && stat(first->db->path, &st) == 0) {
            ownership_apply_umask(op->name, ~st.st_mode);
        }
    }
    return rv == DUST_NOTFOUND && !may_create && (opening_may_write(op) || op->imports)
               ? added_registry_open(first, op->name, true, &op->h, e)
               : rv;
}

/* Opens the file as a database of `first`, and releases the caller's pin on that. */
static int add_to(struct opening *op, struct hosted *first, struct err *e)
{
    int rv = op->plain != NULL && op->own_state == PATH_PLAIN && opening_may_write(op)
                 ? add_through_connection(op, first, e)
                 : open_or_add(op, first, e);

    registry_unpin(first->db);
    op->is_pinned = true;
    return rv == DUST_NOTFOUND ? DUST_OK : rv; /* a connection that may create nothing gets what is there */
}

/* Is this a dropped or replaced database that dust has renamed? A file that dust has set aside stays plain, although it
 * lies among the member's databases. */
static bool was_set_aside(const struct opening *op)
{
    enum suffix suffix = path_suffix(op->name, strlen(op->name), NULL);

    if (op->own_state != PATH_PLAIN || op->o.member != NULL || access(op->name, F_OK) != 0) {
        return false;
    }

    /* Only --data has records that tell such a file from the program's. */
    return (suffix == SUFFIX_DROPPED || suffix == SUFFIX_REPLACED) && !op->imports;
}

/* Opens a file as one of a member's added databases, after opening that member's first database. */
int add_on_open(struct opening *op, struct err *e)
{
    struct hosted *first;
    int rv;

    op->h = added_registry_pin(op->name);
    op->is_pinned = true;

    /* Nothing is left to do if the database is open already. A connection that only reads gets a plain file as it
     * is. */
    if (op->h != NULL || was_set_aside(op) ||
        (!opening_may_write(op) && !op->imports && op->own_state != PATH_ADDED &&
            !placement_is_free(op->lib->base, op->name))) {
        return DUST_OK;
    }
    if (op->first[0] == '\0') {
        return DUST_AGAIN; /* it has just been dropped */
    }
    rv = open_first(op, false, &first, e);
    if (rv == DUST_MOVED && op->first_name[0] != '\0') {
        return DUST_AGAIN; /* DIRECTORY_MEMBER is a link now */
    }
    if (rv != DUST_OK) {
        return rv;
    }
    return first != NULL ? add_to(op, first, e) : lacks_member(op, e);
}

/* Sets op->first to the path that a first database of this name has: below the root if there is one, and otherwise
 * beside the file. */
static void choose_first(struct opening *op, const char *name)
{
    const char *root = op->o.root != NULL && !is_directory_member(op->name) ? op->o.root : NULL;
    int len = root != NULL ? (int)strlen(root) - (root[1] == '\0') : (int)(patterns_file_name(op->name) - op->name) - 1;

    memset(op->first, 0, sizeof op->first);
    snprintf(op->first, PATH_SIZE, "%.*s/%s", len, root != NULL ? root : op->name, name);
}

/* Removes the empty file that a refused join has left. */
static void remove_if_empty(const char *path)
{
    struct stat st;

    if (lstat(path, &st) == 0 && S_ISREG(st.st_mode) && st.st_size == 0) {
        unlink(path);
    }
}

/* Replaces a directory member's own file by a link to the cluster's first database. Returns DUST_MOVED on success,
 * because the caller has to open the path again. */
static int link_to_first(struct opening *op, const char *name, struct err *e)
{
    remove_if_empty(op->name);
    if (symlink(name, op->name) != 0 && errno != EEXIST) {
        return err_sys(e, errno, "cannot create the link %s", op->name);
    }
    snprintf(op->first_name, sizeof op->first_name, "%s", name);
    return err_set(
        e, DUST_MOVED, "the member has joined with the cluster's first database, %s: open %s again", name, op->name);
}

/* Joins again under the name that the leader has given for the first database, and then adds this file to that
 * member. */
int add_on_open_follow_redirect(struct opening *op, struct err *e)
{
    OFF_STACK(char, dir, PATH_SIZE);
    char name[DATABASE_NAME_MAX + 1];
    struct hosted *first;
    int rv;

    memcpy(name, op->first_name, sizeof name);
    choose_first(op, name);
    rv = environment_check_first(op->first, &op->o, e);
    if (rv != DUST_OK && is_directory_member(op->name)) {
        remove_if_empty(op->name);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    snprintf(dir, PATH_SIZE, "%.*s", (int)(strlen(op->first) - strlen(name) - 1), op->first);

    /* The name may include directories that do not exist here yet. */
    rv = placement_make_room(dir, name, e);
    if (rv == DUST_OK) {
        rv = open_first(op, false, &first, e);
    }
    if (rv != DUST_OK || first == NULL) {
        return rv != DUST_OK ? rv : DUST_AGAIN;
    }

    /* A directory member's own file only stands for the member, so it is not added as a database. */
    if (is_directory_member(op->name)) {
        registry_unpin(first->db);
        return link_to_first(op, name, e);
    }
    return add_to(op, first, e);
}

/* Joins the cluster with another file as the first database, so that this file can be added to the member.
 * DUST_NOTFOUND: this file has to be the first database itself. */
int add_on_open_join_beside(struct opening *op, struct err *e)
{
    struct hosted *first;
    int rv;

    /* Ask to join with a new, empty file. The leader either accepts it, or names its first database. */
    choose_first(op, DIRECTORY_MEMBER);
    rv = open_first(op, true, &first, e);
    if (rv == DUST_OK && first != NULL) {
        return add_to(op, first, e);
    }
    if (!registry_is_member_path(op->first)) {
        remove_if_empty(op->first);
    }
    if (rv != DUST_REFUSED) {
        return rv;
    }
    if (op->first_name[0] == '\0') {
        return DUST_NOTFOUND; /* the refusal is repeated for the file itself */
    }
    choose_first(op, op->first_name);
    return strcmp(op->first, op->name) == 0 ? DUST_NOTFOUND : add_on_open_follow_redirect(op, e);
}

bool add_on_open_is_due(struct opening *op, int rv)
{
    struct err why;

    return (rv == DUST_EXISTS || rv == DUST_REFUSED) && op->name == op->uri &&
           (environment_find_member(op->name, &op->o, op->first, &why) == DUST_BUSY || op->first[0] != '\0');
}
