/* The state of the path (classify.h) and what the connection asks for select one action from the table `actions`.
 * OPENING.md has the same table in words, and tests/guest/test_opening.py walks it.
 *
 *   classify ──▶ read the options ──▶ act ──▶ a plain database, a pinned member, or an error
 *      ▲                               ├─DUST_REPLACED──▶ classify_replaced ──▶ act
 *      └──────────DUST_AGAIN───────────┘
 *
 * An action returns DUST_AGAIN if it has brought about another state, or finds that another thread or process has.
 *
 * Invariants
 *   - A connection that may not write never creates a member. Unless it `imports`, it never changes or moves a file.
 *   - Only a single-member cluster ever starts over (replaced.c).
 *   - A failed action is followed by another only if the table now selects a different one. So its error is not lost.
 *
 * Failure cases
 *   - Two processes create the member at once: one gets the host lock. The other's start or join fails, and it then
 *     finds a member, or waits for one.
 *   - Several load dust on connections that have the plain file open already: they take turns, because none could leave
 *     WAL mode while another reads the file.
 *   - Several open a file that was put back: one starts over, and the others wait until it has a data directory again.
 *   - The process that was creating the member dies or gives up: those that waited find a leftover, and take it over.
 *   - The state keeps changing: the open fails with DUST_BUSY after ATTEMPTS_MAX attempts, or when a join's time is up. */
#include "ext/member/open.h"

#include <poll.h>
#include <sqlite3ext.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "ext/member/begin.h"
#include "ext/member/classify.h"
#include "ext/member/departure.h"
#include "ext/member/environment.h"
#include "ext/member/first_use.h"
#include "ext/member/kept.h"
#include "ext/member/name_lock.h"
#include "ext/member/open_impl.h"
#include "ext/member/opener.h"
#include "ext/member/replaced.h"
#include "ext/member/restoring.h"
#include "ext/util/sqlite_api.h"
#include "raft/databases/placement.h"
#include "vfs/disk/unmark.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/feed_files.h"
#include "vfs/paths/placeholder.h"
#include "vfs/util/clock.h"
#include "vfs/util/off_stack.h"
#include "vfs/util/path.h"

#define ADDRESS_WAIT_MS 3000u /* for an idle host process to notice that its data directory was set aside */
#define CREATOR_WAIT_MS 15000u
#define POLL_MS 50
#define RETRY_NS 50000000
#define ATTEMPTS_MAX 10

enum request { REQUEST_READ, REQUEST_WRITE, REQUEST_START, REQUEST_JOIN, REQUEST_COUNT };

typedef int action(struct opening *op, struct err *e);

/* Does the table select the same action for the path's present state as for op->state? */
static bool still_selects(const struct opening *op);

/* ---- plain databases and copies ---- */

static int open_plain(struct opening *op, struct err *e)
{
    (void)op;
    (void)e;
    return DUST_OK;
}

static int refuse_copy(struct opening *op, struct err *e)
{
    return err_set(e, DUST_REFUSED,
        "%s is a read-only copy of a cluster member's database. Run `dust recover %s NEW.db` to make a plain database "
        "from it. If the member's own file was renamed, rename its state directory to %s-dust instead",
        op->name, op->name, op->name);
}

/* It can still be read, and SQLite reports a write as an error. */
int opening_read_with_warning(struct opening *op, const struct err *why)
{
    sqlite_api_logf(op->lib, SQLITE_WARNING, "%s", why->text);
    return DUST_OK;
}

static int read_copy(struct opening *op, struct err *e)
{
    refuse_copy(op, e);
    return opening_read_with_warning(op, e);
}

/* Removes the header marker from a copy of a single member's database, and has the open start again. */
static int make_plain(struct opening *op, struct err *e)
{
    int rv = unmark_copy(op->lib->base, op->name, e);

    if (rv != DUST_OK && classify(op->lib->base, op->name) != op->state) {
        return DUST_AGAIN; /* another connection was first, and is making it a member */
    }

    /* Without `bind`, the copy is still of use for reading. */
    if (rv != DUST_OK) {
        return op->o.bind == NULL ? opening_read_with_warning(op, e) : rv;
    }
    sqlite_api_logf(op->lib, SQLITE_NOTICE, "%s has no state directory, so it is now a plain database", op->name);
    return DUST_AGAIN;
}

/* ---- restores ---- */

static int await_restore(struct opening *op, struct err *e)
{
    return restoring_await(op->name, e) == DUST_BUSY ? DUST_BUSY : DUST_AGAIN;
}

static int refuse_partial(struct opening *op, struct err *e)
{
    return restoring_check(op->name, e) == DUST_REFUSED ? DUST_REFUSED : DUST_AGAIN;
}

/* ---- new members ---- */

static bool is_prepared_by_connection(const struct opening *op)
{
    return op->plain != NULL && op->state == PATH_PLAIN;
}

/* A failure becomes DUST_AGAIN if the table now selects another action, or the file can be added to a member. */
static int outcome_of_new_member(struct opening *op, int rv)
{
    bool is_to_be_added;

    if (rv == DUST_OK) {
        return DUST_OK;
    }
    if (!still_selects(op)) {
        return DUST_AGAIN;
    }
    is_to_be_added = add_on_open_is_due(op, rv);
    if (is_to_be_added) {
        return DUST_AGAIN;
    }
    return rv;
}

/* Begins a new cluster on the file. */
static int start(struct opening *op, struct err *e)
{
    int rv;

    /* Only the connection that has the file open can take it out of WAL mode. */
    if (is_prepared_by_connection(op)) {
        rv = op->plain->prepare(op->plain->ctx, &op->o, e);
    } else {
        rv = begin_check_own(&op->o, e);
        if (rv == DUST_OK) {
            rv = begin_prepare(op->lib, op->name, &op->o, false, e);
        }
    }
    if (rv == DUST_OK) {
        rv = registry_start(op->lib, op->name, &op->o, &op->h, e);
    }
    return outcome_of_new_member(op, rv);
}

/* Is this a file with content that patterns have chosen? It cannot join itself, but can be added once the member has
 * joined with another. */
static bool may_join_beside(const struct opening *op)
{
    if (op->name != op->uri || op->o.patterns == NULL || op->o.bootstrap_expect != 0) {
        return false;
    }
    return op->state == PATH_PLAIN && !placement_is_free(op->lib->base, op->name);
}

/* Joins again under the name that the leader has given, where that is allowed. The cluster has refused the join, and
 * has told the name of its first database. */
static int handle_redirect(struct opening *op, struct err *e)
{
    /* The caller of a probe wants only the name. */
    if (op->is_probe) {
        return DUST_REFUSED;
    }
    if (op->name == op->uri || is_directory_member(op->name)) {
        return add_on_open_follow_redirect(op, e);
    }
    return DUST_REFUSED;
}

/* Sets the options for the join itself. A cluster that redirects the join will leave the name of its first database in
 * op->first_name. */
static void set_join_options(struct opening *op)
{
    op->first_name[0] = '\0';
    op->o.first_name = op->first_name;
    if (op->is_probe) {
        op->o.patterns = "*";
    }
}

static int outcome_of_join_beside(struct opening *op, int rv)
{
    bool is_to_be_added = add_on_open_is_due(op, rv);

    if (is_to_be_added && !op->is_pinned) {
        return DUST_AGAIN;
    }
    return rv;
}

/* Joins an existing cluster with the file, or adds the file to a member that joins with another. */
static int join(struct opening *op, struct err *e)
{
    int rv = DUST_OK;

    if (is_prepared_by_connection(op)) {
        rv = op->plain->prepare(op->plain->ctx, &op->o, e);
    }
    if (rv == DUST_OK && may_join_beside(op)) {
        int beside = add_on_open_join_beside(op, e);

        /* DUST_NOTFOUND means that the file has to join by itself after all. */
        if (beside != DUST_NOTFOUND) {
            return outcome_of_join_beside(op, beside);
        }
    }
    set_join_options(op);
    if (rv == DUST_OK) {
        rv = registry_join(op->lib, op->name, &op->o, &op->h, e);
    }
    if (rv == DUST_REFUSED && op->first_name[0] != '\0') {
        return handle_redirect(op, e);
    }
    if (rv == DUST_NOLEADER && op->o.bootstrap_expect != 0) {
        return rv; /* its time is up, although it may have become the first member */
    }
    return outcome_of_new_member(op, rv);
}

/* Begins a new cluster in a leftover data directory. A start writes to the file before it takes the host lock. So it
 * waits while another process has that lock, and may be joining with the file. A join takes the lock first, and waits
 * in join_repeats. */
static int start_on_leftover(struct opening *op, struct err *e)
{
    uint64_t until = clock_ms() + CREATOR_WAIT_MS;
    int rv;

    while (registry_is_claimed(op->name)) {
        if (!still_selects(op)) {
            return DUST_AGAIN;
        }
        if (clock_ms() >= until) {
            return err_set(e, DUST_BUSY, "another process is making %s a member; try again", op->name);
        }
        poll(NULL, 0, POLL_MS);
    }
    rv = start(op, e);
    return rv == DUST_BUSY && registry_is_claimed(op->name) ? DUST_AGAIN : rv;
}

/* ---- existing members ---- */

/* Starts the existing member in this process, or attaches to its host process. It waits for a `member` file that
 * another process is about to write, and says what is wrong with a leftover. */
static int resume(struct opening *op, struct err *e)
{
    int rv = registry_resume(op->lib, op->name, &op->o, &op->h, e);

    if (rv == DUST_OK) {
        return op->h != NULL ? DUST_OK : DUST_AGAIN; /* it has just left its cluster */
    }
    if (place_lost(&op->directory, DATA_DIR(op->name))) {
        return DUST_AGAIN; /* another connection has started over meanwhile */
    }
    return rv == DUST_REPLACED || still_selects(op) ? rv : DUST_AGAIN;
}

/* Releases the member that this process still has under its former path, so that the open can be tried again.
 * DUST_MOVED: that member is still in use. */
static int release_old_name(struct opening *op, struct err *e)
{
    struct hosted *old = registry_find_folder(op->name);

    if (old == NULL) {
        return DUST_AGAIN;
    }
    if (!users_of_member(op->name)) {
        /* A member without connections whose file has gone is released instead of pinned. */
        if (registry_pin(old, replaced_since_close) != DUST_OK) {
            return DUST_AGAIN;
        }
        registry_unpin(old->db);
    }
    return err_set(e, DUST_MOVED,
        "%s was moved while it was open as %s. Move it back, or close all connections to it first", op->name,
        old->db->path);
}

/* ---- members whose file was deleted or replaced; *e says so already ---- */

static int refuse_replaced(struct opening *op, struct err *e)
{
    (void)op;
    (void)e;
    return DUST_REPLACED;
}

static int read_replacement(struct opening *op, struct err *e)
{
    return access(op->name, F_OK) == 0
               ? DUST_OK
               : err_set(e, DUST_REPLACED,
                     "the database %s is missing. Put it back, or create a new one with `dust start`", op->name);
}

/* Starts or joins a new member in place of `old`, with its addresses and keys unless others are given. */
static int create_successor(struct opening *op, const struct predecessor *old, struct err *e)
{
    uint64_t until = clock_ms() + ADDRESS_WAIT_MS;
    bool was_empty = unmark_inspect(op->lib->base, op->name).kind != FILE_PLAIN, inherits;
    int rv = environment_read(op->lib, op->uri, &op->o, e);

    if (rv == DUST_OK) {
        rv = kept_read(old->dir, &op->o, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    op->state = PATH_PLAIN;
    op->plain = NULL; /* that connection may have seen the header marker, and cannot write then */
    inherits = op->o.bind == NULL;
    if (inherits) {
        op->o.bind = old->self.bind;
        op->o.advertise = strcmp(old->self.address, old->self.bind) != 0 ? old->self.address : NULL;
        if (op->o.keyfile == NULL && old->keyfile[0] != '\0') {
            op->o.keyfile = old->keyfile;
        }
    }
    op->o.follows_single = strcmp(op->o.bind, old->self.bind) == 0;

    /* DUST_EXISTS: the old member's host process may still have the address. */
    while ((rv = op->o.join != NULL ? join(op, e) : start(op, e)) == DUST_EXISTS && clock_ms() < until) {
        poll(NULL, 0, POLL_MS);
    }

    /* The program may yet call dust_start() or dust_join() itself (ext/conn/start_over.h). */
    if (rv == DUST_OK && inherits) {
        atomic_store(&op->h->inherited, was_empty ? INHERITED_EMPTY : INHERITED_CONTENT);
    }
    return rv;
}

/* Waits a moment for the connection that prepares the file. Returns DUST_BUSY once this open has waited too long. */
static int pause_for_other(const struct opening *op, struct err *e)
{
    if (clock_ms() - op->begun_ms >= JOIN_DEFAULT_MS + CREATOR_WAIT_MS) {
        return err_set(e, DUST_BUSY, "another process is preparing %s for its cluster; try again", op->name);
    }

    /* The pause varies, because two that try a name lock at the same moment may both fail. */
    poll(NULL, 0, 1 + (int)(clock_us() % POLL_MS));
    return DUST_OK;
}

static int replace_member(struct opening *op, struct err *e)
{
    OFF_STACK(struct predecessor, old, 1);
    int rv = replaced_set_aside(op->lib, op->name, old, e);

    if (rv == DUST_OK && (rv = create_successor(op, old, e)) != DUST_OK) {
        replaced_put_back(op->name, old);
    }
    return rv;
}

/* Replaces a single-member cluster whose file was deleted or replaced by a new one. Between the two members the file
 * looks like a plain database or a copy, so the lock keeps other opens away. */
static int start_over(struct opening *op, struct err *e)
{
    bool has_waited = false;
    int lock, rv;

    while (!name_lock_try(op->name, NAME_PREPARED, &lock)) {
        has_waited = true;
        if (pause_for_other(op, e) != DUST_OK) {
            return DUST_BUSY;
        }
    }
    if (has_waited || place_lost(&op->directory, DATA_DIR(op->name))) {
        rv = DUST_AGAIN; /* the member that is there now may be the successor */
    } else {
        rv = replace_member(op, e);
    }
    name_lock_release(lock);
    return rv;
}

/* Waits while another connection replaces the member. Returns DUST_AGAIN if the state was found in the middle of
 * another connection's start_over. */
static int await_successor(const struct opening *op, struct err *e)
{
    bool has_waited = false;

    if ((op->state != PATH_PLAIN && op->state != PATH_COPY_OF_SINGLE) || !replaced_has_predecessor(op->name)) {
        return DUST_OK;
    }
    while (name_lock_is_held(op->name, NAME_PREPARED) && classify_directory(op->name) == PATH_PLAIN) {
        has_waited = true;
        if (pause_for_other(op, e) != DUST_OK) {
            return DUST_BUSY;
        }
    }
    return has_waited || classify_directory(op->name) != PATH_PLAIN ? DUST_AGAIN : DUST_OK;
}

/* ---- the decision ---- */

// clang-format off
static action *const actions[PATH_STATE_COUNT][REQUEST_COUNT] = {
    /*                            read-only         no `bind`         `bind`             `bind` and `join` */
    [PATH_RUNNING]             = {resume,           resume,           resume,            resume},
    [PATH_BEING_RESTORED]      = {await_restore,    await_restore,    await_restore,     await_restore},
    [PATH_RESTORE_INTERRUPTED] = {refuse_partial,   refuse_partial,   refuse_partial,    refuse_partial},
    [PATH_PLAIN]               = {open_plain,       open_plain,       start,             join},
    [PATH_COPY_OF_SINGLE]      = {open_plain,       make_plain,       make_plain,        make_plain},
    [PATH_COPY]                = {open_plain,       read_copy,        refuse_copy,       refuse_copy},
    [PATH_ADDED]               = {add_on_open,       add_on_open,       add_on_open,        add_on_open},
    [PATH_LEFTOVER]            = {resume,           resume,           start_on_leftover, join},
    [PATH_ABANDONED]           = {resume,           resume,           resume,            join},
    [PATH_MOVED]               = {release_old_name, release_old_name, release_old_name,  release_old_name},
    [PATH_MEMBER]              = {resume,           resume,           resume,            resume},
    [PATH_REPLACED_SINGLE]     = {read_replacement, start_over,       start_over,        start_over},
    [PATH_REPLACED]            = {refuse_replaced,  refuse_replaced,  refuse_replaced,   refuse_replaced},
};
// clang-format on

bool opening_may_write(const struct opening *op)
{
    struct stat st;

    if (&dust_opener != NULL && dust_opener == OPENER_READER) {
        return false;
    }
    return (op->flags & SQLITE_OPEN_READWRITE) != 0 &&
           ((op->flags & SQLITE_OPEN_CREATE) != 0 || placeholder_stat(op->name, &st) == 0);
}

static enum request request_of(const struct opening *op)
{
    if (!opening_may_write(op)) {
        return REQUEST_READ;
    }
    if (op->o.bind == NULL) {
        return REQUEST_WRITE;
    }
    return op->o.join == NULL ? REQUEST_START : REQUEST_JOIN;
}

static bool still_selects(const struct opening *op)
{
    enum request request = request_of(op);

    return actions[classify_directory(op->name)][request] == actions[op->state][request];
}

/* Completes the options from the URI with the variables that apply in this state, and checks the URI's other ones. */
static int complete_options(struct opening *op, struct err *e)
{
    int rv;

    switch (op->state) {
    case PATH_BEING_RESTORED:
    case PATH_RESTORE_INTERRUPTED:
        return DUST_OK;
    case PATH_ADDED:
        return options_check_uri(op->lib, op->uri, e);
    case PATH_PLAIN:
    case PATH_COPY_OF_SINGLE:
    case PATH_COPY:
        rv = opening_may_write(op) ? environment_read(op->lib, op->uri, &op->o, e) : DUST_OK;
        return rv == DUST_OK && request_of(op) >= REQUEST_START ? options_check_uri(op->lib, op->uri, e) : rv;
    default:
        rv = options_check_uri(op->lib, op->uri, e);
        return rv == DUST_OK && op->state != PATH_RUNNING
                   ? environment_read_for_member(op->lib, op->name, op->uri, &op->o, e)
                   : rv;
    }
}

/* Pins the member that an action has found. A member without connections is released instead of pinned if its file has
 * been replaced. */
static int pin(struct opening *op, struct err *e)
{
    bool hosted_elsewhere = atomic_load(&op->h->node) == NULL;
    int rv = registry_pin(op->h, replaced_since_close);

    if (rv == DUST_OK) {
        return DUST_OK;
    }
    op->h = NULL;
    if (rv == DUST_REPLACED && hosted_elsewhere) {
        return replaced_error(op->name, "it was deleted or replaced", e);
    }
    return DUST_AGAIN; /* the member is not running any more, and a new start looks at its files */
}

/* Refuses a writable open of a file whose member has left its cluster while this program was running (departure.h). */
static int check_departure(const struct opening *op, struct err *e)
{
    if ((op->state != PATH_PLAIN && op->state != PATH_LEFTOVER) || !opening_may_write(op)) {
        return DUST_OK;
    }
    registry_notice_leaves();
    return departure_check_open(op->name, op->o.bind != NULL, e);
}

/* Runs the action that the table selects, and pins the member that it yields. */
static int act(struct opening *op, struct err *e)
{
    action *selected = actions[op->state][request_of(op)];
    int rv;

    if (selected != open_plain && path_check(op->name, e) != DUST_OK) {
        return DUST_TOOBIG;
    }
    rv = selected(op, e);
    return rv == DUST_OK && op->h != NULL && !op->is_pinned ? pin(op, e) : rv;
}

/* Will the action change a file that other connections may be preparing too? It then needs the name lock. A join has
 * its own way of waiting, which can take much longer. */
static bool prepares_open_file(const struct opening *op)
{
    if (op->state == PATH_COPY_OF_SINGLE) {
        return opening_may_write(op);
    }
    return op->plain != NULL && op->own_state == PATH_PLAIN && opening_may_write(op) &&
           (op->state == PATH_ADDED || request_of(op) == REQUEST_START);
}

/* Acts while no other connection prepares the file. Once that has a data directory, another action waits for the rest. */
static int act_in_turn(struct opening *op, struct err *e)
{
    int lock, rv;

    while (!name_lock_try(op->name, NAME_PREPARED, &lock)) {
        if (classify_directory(op->name) != PATH_PLAIN) {
            return DUST_AGAIN;
        }
        if (pause_for_other(op, e) != DUST_OK) {
            return DUST_BUSY;
        }
    }
    rv = classify_directory(op->name) == PATH_PLAIN ? act(op, e) : DUST_AGAIN;
    name_lock_release(lock);
    return rv;
}

/* Does `dust run --data` make a database of this file? The command's own connections name their member instead. */
static bool is_programs_data(const struct opening *op)
{
    enum file_kind kind;

    if (&dust_opener != NULL || op->state == PATH_ADDED || !data_scope_has(op->name)) {
        return false;
    }
    if (options_in_uri(&op->o, "bind") || options_in_uri(&op->o, "member") ||
        op->lib->api->uri_boolean(op->uri, "immutable", 0)) {
        return false;
    }
    if (op->plain != NULL) {
        return true; /* that connection has the file open, and may have locks on it */
    }
    kind = unmark_inspect(op->lib->base, op->name).kind;
    return kind == FILE_MISSING || (kind != FILE_OTHER && access(op->name, W_OK) == 0);
}

/* Turns the state into PATH_ADDED if the file belongs to a member. It waits while another process creates that. */
static int find_member(struct opening *op, struct err *e)
{
    int rv;

    op->own_state = op->state;
    op->first[0] = '\0';

    /* This is the open of a first database on behalf of an added one, and a first database belongs to no other
     * member. */
    if (op->name != op->uri) {
        return op->state != PATH_ADDED
                   ? DUST_OK
                   : err_set(e, DUST_MISUSE, "%s is an added database: name its member's first one instead", op->name);
    }
    if (op->state != PATH_ADDED && op->state != PATH_PLAIN && op->state != PATH_COPY &&
        op->state != PATH_COPY_OF_SINGLE && op->state != PATH_LEFTOVER) {
        return DUST_OK;
    }
    if (is_programs_data(op)) {
        op->imports = access(op->name, F_OK) == 0;
        op->state = PATH_ADDED;
        return environment_find_data_member(op->name, op->first, e);
    }
    while ((rv = environment_find_member(op->name, &op->o, op->first, e)) == DUST_BUSY &&
           clock_ms() - op->begun_ms < JOIN_DEFAULT_MS + CREATOR_WAIT_MS) {
        poll(NULL, 0, POLL_MS);
    }
    op->state = op->first[0] != '\0' ? PATH_ADDED : op->state;

    /* If several members could be meant, a connection that only reads gets the plain file. */
    return rv == DUST_EXISTS && !opening_may_write(op) ? DUST_OK : rv;
}

/* Makes one pass: reads the options, classifies the path, and runs the action for that state. */
static int attempt(struct opening *op, struct err *e)
{
    int rv;

    /* Nothing is kept from an earlier attempt, because the files may have changed since. */
    start_options_init(&op->o);
    op->h = NULL;
    op->is_pinned = false;
    op->imports = false;
    rv = options_read_uri(op->lib, op->uri, &op->o, e);
    if (rv != DUST_OK) {
        return rv;
    }
    op->state = classify(op->plain == NULL || op->plain->sees_marker ? op->lib->base : NULL, op->name);
    rv = await_successor(op, e);
    if (rv != DUST_OK) {
        return rv;
    }

    /* Remember the data directory's identity, so that an action notices if another connection starts over meanwhile. */
    op->directory.known = false;
    if (op->state == PATH_MEMBER) {
        place_note(&op->directory, DATA_DIR(op->name));
    }
    op->o.is_deferred = op->name == op->uri && first_use_is_deferred(op->name);
    rv = find_member(op, e);
    if (op->state != PATH_RUNNING && op->state != PATH_ADDED && !options_in_uri(&op->o, "bind") &&
        environment_root(op->uri, op->root)) {
        op->o.root = op->root;
    }
    if (rv == DUST_OK) {
        rv = complete_options(op, e);
    }
    if (rv == DUST_OK) {
        rv = check_departure(op, e);
    }
    if (rv == DUST_OK) {
        rv = prepares_open_file(op) ? act_in_turn(op, e) : act(op, e);
    }

    /* Only the attempt to resume shows that the file is not the member's. The table has rows for that too. */
    if (rv == DUST_REPLACED) {
        op->state = classify_replaced(op->name);
        rv = act(op, e);
    }
    return rv;
}

/* Should a join that has ended with `rv` be tried again? It waits for another process that is making the file a member,
 * and starts over if a new cluster was abandoned. Without a time limit it also starts over after it has stalled. */
static bool join_repeats(const struct opening *op, int rv, const struct err *e)
{
    OFF_STACK(struct node_options, limits, 1);

    if (op->o.join == NULL || op->o.bind == NULL || rv == DUST_OK || op->is_pinned || op->state == PATH_ADDED) {
        return false;
    }
    begin_set_limits(&op->o, limits);
    if (limits->join_timeout_ms != JOIN_NO_LIMIT && clock_ms() - op->begun_ms >= limits->join_timeout_ms) {
        return false;
    }
    if (rv == DUST_NOLEADER && limits->join_timeout_ms == JOIN_NO_LIMIT) {
        sqlite_api_logf(op->lib, SQLITE_WARNING, "trying again: %s", e->text);
        return true;
    }
    return rv == DUST_AGAIN || (rv == DUST_BUSY && registry_is_member_path(op->name));
}

int opening_run(struct opening *op, struct err *e)
{
    int rv = DUST_AGAIN;

    for (int i = 0; i < ATTEMPTS_MAX && rv == DUST_AGAIN; i++) {
        /* The repeats of a join are limited by its timeout, and do not count as attempts. */
        for (rv = attempt(op, e); join_repeats(op, rv, e); rv = attempt(op, e)) {
            nanosleep(&(struct timespec){.tv_nsec = RETRY_NS}, NULL);
        }
    }
    if (rv == DUST_AGAIN) {
        return err_set(e, DUST_BUSY, "other processes keep changing the files of %s; try again", op->name);
    }
    return rv;
}

static _Thread_local bool is_next_restricted;

void open_restrict_next(bool is_restricted)
{
    is_next_restricted = is_restricted;
}

/* Refuses a URI that could begin a member, join a cluster or change a member's options, if the open is restricted. */
static int check_restriction(struct opening *op, struct err *e)
{
    const char *option;

    if (!is_next_restricted) {
        return DUST_OK;
    }
    is_next_restricted = false;
    start_options_init(&op->o);
    (void)options_read_uri(op->lib, op->uri, &op->o, &(struct err){0}); /* the first attempt reports a bad parameter */
    option = options_of_member_in_uri(&op->o);
    if (option == NULL) {
        return DUST_OK;
    }
    return err_set(e, DUST_REFUSED,
        "an ATTACH with `%s` can change a cluster. Use a connection that may write, and run PRAGMA dust_admin = 1 on "
        "it first",
        option);
}

int open_member(struct sqlite_lib *lib, const char *name, int flags, const struct plain_connection *plain,
    struct hosted **out, struct err *e)
{
    OFF_STACK(struct opening, op, 1);
    int rv;

    op->lib = lib;
    op->uri = name;
    op->name = name;
    op->flags = flags;
    op->plain = plain;
    op->begun_ms = clock_ms();
    rv = check_restriction(op, e);
    if (rv == DUST_OK && !is_feed_database(name)) {
        visit_begin();
        rv = opening_run(op, e);
        visit_end();
    }
    *out = rv == DUST_OK ? op->h : NULL;
    return rv;
}
