#include "ext/sql/database_host.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "ext/member/added_registry.h"
#include "raft/databases/name_wait.h"
#include "raft/databases/parking.h"
#include "raft/databases/placement.h"
#include "raft/identity/root.h"
#include "raft/node/database_calls.h"
#include "raft/node/rename_calls.h"
#include "vfs/file/fencing.h"
#include "vfs/paths/patterns.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/path.h"

#define OPEN_CALL "added databases"

/* Is this the first database of a directory member, which users are not shown? */
static bool is_hidden(const struct root *root, const struct node_database *d)
{
    return d->listing.id == 0 && strcmp(patterns_file_name(root->first), DIRECTORY_MEMBER) == 0;
}

/* Adds one database's row to dust_databases. */
static void add_row(struct rows *r, const struct root *root, const struct node_database *d)
{
    const struct listing *l = &d->listing;
    const char *name = l->id == 0 ? root->first : l->name;
    char path[2 * PATH_SIZE], hex[VID_HEX_SIZE];
    struct cell *c = row_new(r);

    snprintf(path, sizeof path, "%s/%s", root->dir, name);
    cell_int(&c[0], l->id);
    cell_text(r, &c[1], name);
    cell_text(r, &c[2], path);
    cell_text(r, &c[3], d->state);
    cell_int(&c[4], (uint64_t)l->page_size * l->n_pages);
    if (!vid_none(&l->born)) {
        cell_text(r, &c[5], vid_hex(&l->head, hex));
    }
    cell_int(&c[6], l->index);
    if (d->error != NULL) {
        cell_text(r, &c[7], d->error);
    }
}

/* Fills dust_databases with a row for each of the member's databases that users are shown. */
int databases_fill_table(struct hosted *h, const struct cell *args, struct rows *r, struct err *e)
{
    struct node_database *list = NULL;
    struct root root;
    unsigned n = 0;
    int rv = root_load(member_of(h)->db->path, &root, e);

    (void)args;
    if (rv == DUST_OK) {
        rv = node_databases(h->node, &list, &n, e);
    }
    for (unsigned i = 0; i < n; i++) {
        if (!is_hidden(&root, &list[i])) {
            add_row(r, &root, &list[i]);
        }
    }
    node_databases_free(list, n);
    return rv;
}

/* Adds rows to dust_status that say which of the member's databases this is, and how many it has. */
void databases_add_status(struct hosted *h, struct rows *r)
{
    const char *first = member_of(h)->db->path;
    unsigned n, n_shown = 0, n_awake = 0;
    struct node_database *list;
    struct root root;

    /* A member that has only ever had one database gets none of these rows. */
    if ((!root_is_fixed(first) && strcmp(patterns_file_name(first), DIRECTORY_MEMBER) != 0) ||
        root_load(first, &root, NULL) != DUST_OK) {
        return;
    }
    if (h->first != NULL && root_name_of(&root, h->db->path) != NULL) {
        cell_text(r, row_new_named(r, "database"), root_name_of(&root, h->db->path));
    }
    cell_int(row_new_named(r, "database_id"), h->db->id);
    cell_text(r, row_new_named(r, "first_database"), first);
    cell_text(r, row_new_named(r, "root"), root.dir[0] != '\0' ? root.dir : "/");
    if (node_databases(h->node, &list, &n, NULL) != DUST_OK) {
        return;
    }
    for (unsigned i = 0; i < n; i++) {
        n_shown += !is_hidden(&root, &list[i]);
        n_awake += !is_hidden(&root, &list[i]) && strcmp(list[i].state, "awake") == 0;
    }
    cell_int(row_new_named(r, "databases"), n_shown);
    cell_int(row_new_named(r, "databases_awake"), n_awake);
    node_databases_free(list, n);
}

/* Runs dust_drop(name), and answers with the database's id. `token` is that of a named lock which has to be held, or
 * 0. */
static int drop(struct hosted *h, const struct cell *args, uint64_t token, struct rows *out, struct err *e)
{
    struct root root;
    uint64_t id = 0;
    int rv = root_load(h->db->path, &root, e);

    if (args[0].type != CELL_TEXT) {
        return err_set(e, DUST_MISUSE, "dust_drop(name): expected the name of a database (see dust_databases)");
    }
    if (rv == DUST_OK && strcmp(args[0].text, root.first) == 0) {
        return err_set(e, DUST_REFUSED,
            "%s is the member's first database, which holds its log and cannot be dropped. Drop its tables instead, "
            "or run dust_leave() on every member",
            root.first);
    }
    if (rv == DUST_OK) {
        rv = node_drop_database(h->node, args[0].text, token, h->db->options.timeout_ms, &id, e);
    }
    if (rv == DUST_OK) {
        cell_int(row_new(out), id);
    }
    return rv;
}

/* Refuses a new name that a file on this machine has. A file that is no database of this member would keep the renamed
 * one from its place here. */
static int check_target(struct hosted *h, const char *to, struct err *e)
{
    char path[PATH_SIZE + DATABASE_NAME_MAX + 8] = "";
    struct root root;
    struct stat st;

    if (database_name_check_path(to, strlen(to), NULL) != DUST_OK || root_load(h->db->path, &root, NULL) != DUST_OK ||
        strcmp(to, root.first) == 0) {
        return DUST_OK; /* the rename says why it fails */
    }
    snprintf(path, sizeof path - 1, "%s/%s", root.dir, to);
    if (path_is_in_state(path)) {
        return err_set(
            e, DUST_REFUSED, "nothing was renamed, because dust uses %s for its own files. Choose another name", path);
    }
    if (lstat(path, &st) != 0 || S_ISDIR(st.st_mode) || label_exists(path) ||
        (S_ISREG(st.st_mode) && placement_is_free(h->db->base, path))) {
        return DUST_OK;
    }
    return err_set(
        e, DUST_REFUSED, "nothing was renamed, because %s exists. Move it away, or choose another name", path);
}

/* Runs dust_rename(from, to), and answers with the number of databases. `token` is as for drop. */
static int rename_all(struct hosted *h, const struct cell *args, uint64_t token, struct rows *out, struct err *e)
{
    const struct rename_request request = {
        .from = args[0].text, .to = args[1].text, .token = token, .timeout_ms = h->db->options.timeout_ms};
    unsigned count = 0;
    int rv;

    if (args[0].type != CELL_TEXT || args[1].type != CELL_TEXT) {
        return err_set(e, DUST_MISUSE,
            "dust_rename(from, to): expected the name of a database or directory (see dust_databases), and a new one");
    }
    if (is_file_store(request.from) || is_file_store(request.to)) {
        return err_set(e, DUST_REFUSED, "nothing was renamed, because `dust run --files` finds its files by that name");
    }
    rv = check_target(h, request.to, e);
    if (rv == DUST_OK) {
        rv = node_rename_databases(h->node, &request, &count, e);
    }
    if (rv == DUST_OK) {
        cell_int(row_new(out), count);
    }
    return rv == DUST_EXISTS ? e->code = DUST_REFUSED : rv; /* call_member has its own use for that code */
}

int databases_drop(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    return drop(h, args, 0, out, e);
}

int databases_rename(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    return rename_all(h, args, 0, out, e);
}

static int drop_fenced(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    return drop(h, args, (uint64_t)cell_get_int(&args[1]), out, e);
}

static int rename_fenced(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    return rename_all(h, args, (uint64_t)cell_get_int(&args[2]), out, e);
}

/* Answers run_api.await_names. The arguments are whether to ask the leader first, and a timeout. */
static int await_names(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    int64_t timeout_ms = cell_get_int(&args[1]);
    struct name_status status;
    bool has_catalog;
    struct cell *c;
    int rv;

    if (timeout_ms <= 0 || timeout_ms > CALL_WAIT_MAX_MS) {
        return err_set(e, DUST_MISUSE, "malformed request from a client process");
    }

    /* A failure to catch up is no error. The answer then says that the names are not current. */
    has_catalog = cell_get_int(&args[0]) == 0 || node_catch_up(h->node, (uint32_t)timeout_ms, e) == DUST_OK;
    rv = name_wait(h->node, (uint32_t)timeout_ms, &status, e);
    if (rv != DUST_OK) {
        return rv;
    }
    c = row_new(out);
    cell_int(&c[0], has_catalog && status.is_current);
    cell_int(&c[1], status.progress);
    cell_int(&c[2], status.election_ms);
    return DUST_OK;
}

const struct callable databases_names_call = {"await names", 2, 3, await_names, false};

static int follow_pause(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    uint64_t n_left;
    int rv = parking_follow_mark(h->node, &n_left, e);

    (void)args;
    if (rv == DUST_OK) {
        cell_int(row_new(out), n_left);
    }
    return rv;
}

const struct callable databases_pause_call = {"follow pause", 1, 1, follow_pause, false};

/* Wakes a database for a client process, and answers with its id. The arguments are its name, whether it may be
 * created, and a timeout. */
static int open_for_client(struct hosted *h, const struct cell *args, uint64_t token, struct rows *out, struct err *e)
{
    int64_t timeout_ms = cell_get_int(&args[2]);
    uint64_t id = 0;
    int rv =
        args[0].type == CELL_TEXT && h->first == NULL && timeout_ms > 0 && timeout_ms <= CALL_WAIT_MAX_MS
            ? added_registry_serve(h, args[0].text, cell_get_int(&args[1]) != 0, token, (uint32_t)timeout_ms, &id, e)
            : err_set(e, DUST_MISUSE, "malformed request from a client process");

    if (rv == DUST_OK) {
        cell_int(row_new(out), id);
    }
    return rv;
}

static int serve_open(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    return open_for_client(h, args, 0, out, e);
}

static int serve_open_fenced(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    return open_for_client(h, args, (uint64_t)cell_get_int(&args[3]), out, e);
}

const struct callable *databases_fenced_call(const char *name)
{
    static const struct callable calls[] = {
        {"dust_drop", 2, 1, drop_fenced, true},
        {"dust_rename", 3, 1, rename_fenced, true},
        {OPEN_CALL, 4, 1, serve_open_fenced, false},
    };

    for (size_t i = 0; i < sizeof calls / sizeof calls[0]; i++) {
        if (strcmp(calls[i].name, name) == 0) {
            return &calls[i];
        }
    }
    return NULL;
}

const struct callable databases_open_call = {OPEN_CALL, 3, 1, serve_open, false};

/* Asks the host process to wake a database, and gives its id. DUST_EXISTS: this process is the host. */
static int ask_host(struct hosted *first, const char *name, bool may_create, uint64_t token, uint32_t timeout_ms,
    uint64_t *id, struct err *e)
{
    const struct callable *what = token != 0 ? databases_fenced_call(OPEN_CALL) : &databases_open_call;
    struct rows args = {.columns = what->n_args}, out = {.n = 0};
    struct cell *c = row_new(&args);
    int rv;

    cell_text(&args, &c[0], name);
    cell_int(&c[1], may_create);
    cell_int(&c[2], timeout_ms);
    if (token != 0) {
        cell_int(&c[3], token);
    }
    rv = args.nomem ? err_set(e, DUST_NOMEM, "out of memory")
                    : call_member(first, NULL, CALL_FUNCTION, what, &args, &out, e);
    *id = rv == DUST_OK && out.n != 0 ? (uint64_t)out.cells[0].i : 0;
    rows_free(&args);
    rows_free(&out);
    return rv == DUST_OK && atomic_load(&first->node) != NULL ? DUST_EXISTS : rv;
}

int databases_open_in_host(
    struct hosted *first, const char *name, bool may_create, uint32_t timeout_ms, uint64_t *id, struct err *e)
{
    uint64_t token = fencing_token_for(first->db->path);

    return ask_host(first, name, may_create, token, timeout_ms, id, e);
}
