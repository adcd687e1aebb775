/* The SQL functions. All are registered on every connection; those about a member say so when there is none.
 *
 * Those of member_functions.c are answered by the process that hosts the member. The others are about this process and its
 * connection.
 *
 * A function is called with SQLite's table of functions known only by which copy of SQLite calls: the trampolines, one
 * for each copy, know it. user_data is a struct registration: the function and the connection. */
#include <sqlite3ext.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ext/conn/adopt.h"
#include "ext/conn/enroll.h"
#include "ext/conn/lookup.h"
#include "ext/conn/start_over.h"
#include "ext/member/begin.h"
#include "ext/member/departure.h"
#include "ext/member/permission.h"
#include "ext/member/recover.h"
#include "ext/sql/archive_api.h"
#include "ext/sql/attempt_functions.h"
#include "ext/sql/backup.h"
#include "ext/sql/call.h"
#include "ext/sql/caller.h"
#include "ext/sql/database_host.h"
#include "ext/sql/functions.h"
#include "ext/sql/lock_functions.h"
#include "ext/sql/powers.h"
#include "ext/sql/run_api.h"
#include "ext/sql/tables.h"
#include "ext/sql/usage.h"
#include "ext/util/pragma.h"
#include "ext/util/sqlite_api.h"
#include "ext/util/version.h"
#include "vfs/file/cksumvfs.h"
#include "vfs/file/fencing.h"
#include "vfs/file/interrupt.h"
#include "vfs/file/private_cache.h"
#include "vfs/format/mark.h"
#include "vfs/util/clock.h"


struct function;
struct registration {
    const struct function *f; /* one of these */
    const struct callable *callable;
    const struct usage *usage;
    struct conn *c;
};

struct args {
    const sqlite3_api_routines *api;
    struct conn *c;
    sqlite3_context *ctx;
    int n;
    sqlite3_value **v;
};

struct function {
    const char *name;
    int n_args;
    void (*run)(struct args *a, struct hosted *h); /* h: NULL if the connection has no member */
};

static void fail(struct args *a, const struct err *e)
{
    int rc = sqlite_code(e->code);

    /* result_error sets SQLITE_ERROR; the code that follows replaces it and keeps the text. */
    a->api->result_error(a->ctx, e->text, -1);
    a->api->result_error_code(a->ctx, rc);
}

static void text(struct args *a, const char *s)
{
    a->api->result_text(a->ctx, s, -1, SQLITE_TRANSIENT);
}

static const char *arg_text(struct args *a, int i);

static void fn_version(struct args *a, struct hosted *h)
{
    (void)h;
    text(a, DUST_VERSION_TEXT);
}

static void fn_recover(struct args *a, struct hosted *h)
{
    const char *word = arg_text(a, 2);
    char said[ERR_TEXT_MAX];
    struct err e;
    int rv;

    (void)h;
    if (a->n <= 2) {
        rv = recover_run(a->c->lib, arg_text(a, 0), arg_text(a, 1), RECOVER_LOST, said, &e);
    } else if (word != NULL && (strcmp(word, "force") == 0 || strcmp(word, "copy") == 0)) {
        enum recover_mode mode = strcmp(word, "force") == 0 ? RECOVER_FORCED : RECOVER_COPY;

        rv = recover_run(a->c->lib, arg_text(a, 0), arg_text(a, 1), mode, said, &e);
    } else {
        rv = err_set(
            &e, DUST_MISUSE, "dust_recover(src, dest, 'force'): the third argument can only be 'force' or 'copy'");
    }
    if (rv != DUST_OK) {
        fail(a, &e);
        return;
    }
    text(a, said);
}

static bool idle(struct args *a)
{
    struct err e;

    if (a->api->get_autocommit(a->c->db) != 0) {
        return true;
    }
    err_set(&e, DUST_MISUSE, "a transaction is open on this connection: commit or roll back first");
    fail(a, &e);
    return false;
}

/* A copy of a member's database cannot become a cluster as it stands; and a member's own may be open here without dust. */
static int unmarked(struct args *a, const char *path, struct err *e)
{
    uint8_t header[HEADER_SIZE] = {0};
    sqlite3_file *file = NULL;

    if (a->api->file_control(a->c->db, "main", SQLITE_FCNTL_FILE_POINTER, &file) != SQLITE_OK || file == NULL ||
        file->pMethods == NULL) {
        return err_set(e, DUST_MISUSE, "the connection has no file for its main database");
    }
    file->pMethods->xRead(file, header, sizeof header, 0); /* zeros beyond its end */
    return mark_read(header, NULL) == MARK_NONE                ? DUST_OK
           : permission_of(path) == PERMISSION_READ_CHECKPOINT ? permission_refuse(path, e)
           : registry_is_member_path(path)
               ? err_set(e, DUST_MISUSE,
                     "%s is a member's database, but this connection was opened without dust or before the database "
                     "became a member: close the connection and open it again",
                     path)
               : err_set(e, DUST_REFUSED,
                     "%s is a copy of a cluster member's database, without its state directory. Run `dust recover %s "
                     "NEW.db` to "
                     "make a plain database from it, and start the cluster on that",
                     path, path);
}

/* An ordinary rollback-mode database with at least a first page, by means of the connection itself. */
static int make_ready(struct args *a, struct err *e)
{
    sqlite3_stmt *stmt = NULL;
    const char *mode = NULL;
    int rv = cksumvfs_check_connection(a->c->lib, a->c->db, e);

    if (rv != DUST_OK) {
        return rv;
    }
    if (a->api->prepare_v2(a->c->db, "PRAGMA main.journal_mode=DELETE", -1, &stmt, NULL) == SQLITE_OK &&
        a->api->step(stmt) == SQLITE_ROW) {
        mode = (const char *)a->api->column_text(stmt, 0);
    }
    if (mode == NULL || strcmp(mode, "delete") != 0) {
        rv = err_set(e, DUST_REFUSED,
            "cannot switch the database to journal_mode=DELETE (it is probably in WAL mode): %s; close the other "
            "connections to it and try again",
            a->api->errmsg(a->c->db));
    }
    a->api->finalize(stmt);
    if (rv != DUST_OK) {
        return rv;
    }
    pragma_normal_locking(a->c->lib, a->c->db, "main");
    return pragma_create_first_page(a->c->lib, a->c->db) == SQLITE_OK
               ? DUST_OK
               : err_set(e, DUST_REFUSED, "the database cannot be used now: %s", a->api->errmsg(a->c->db));
}

static const char *main_path(struct args *a, struct err *e)
{
    const char *path = private_cache_main_path(a->c->lib, a->c->db);

    if (path == NULL || *path == '\0') {
        err_set(
            e, DUST_MISUSE, "this connection's main database is in memory or temporary: open a database file first");
        return NULL;
    }
    return options_check_uri(a->c->lib, path, e) == DUST_OK && private_cache_check(a->c->lib, a->c->db, e) == DUST_OK
               ? path
               : NULL;
}

static const char *arg_text(struct args *a, int i)
{
    return i < a->n ? (const char *)a->api->value_text(a->v[i]) : NULL;
}

/* Fail if the main database is a member's already. `h` may be that of one that is attached. */
static bool refuse_member(struct args *a, const struct hosted *h)
{
    const char *path = private_cache_main_path(a->c->lib, a->c->db);
    struct err e;

    if (h == NULL || path == NULL || strcmp(path, h->db->path) != 0) {
        return false;
    }
    err_set(
        &e, DUST_EXISTS, "this database is already a member of a cluster (id %llu)", (unsigned long long)h->db->origin);
    fail(a, &e);
    return true;
}

/* Answers the call, and returns true, if the member is one that only took the place of a deleted database. */
static bool started_over(struct args *a, struct hosted *h, const struct start_options *o)
{
    struct err e;

    if (!start_over_possible(a->c, h, o->join != NULL)) {
        return false;
    }
    if (start_over(a->c, o, &h, &e) == DUST_OK) {
        text(a, h->address);
    } else {
        fail(a, &e);
    }
    return true;
}

/* The options for dust_start and dust_join, whose arguments give `bind`, `join` and `keyfile`. */
static void read_options(struct args *a, struct start_options *o, const char *join, const char *keyfile)
{
    const char *path = private_cache_main_path(a->c->lib, a->c->db);
    struct err checked_at_open;

    start_options_init(o);
    if (path != NULL && *path != '\0') {
        (void)options_read_uri(a->c->lib, path, o, &checked_at_open);
    }
    o->bind = arg_text(a, 0);
    o->join = join;
    o->keyfile = keyfile != NULL ? keyfile : o->keyfile;
}

static void fn_start(struct args *a, struct hosted *h)
{
    struct start_options o;
    const char *path;
    struct err e;

    read_options(a, &o, NULL, arg_text(a, 1));
    if (started_over(a, h, &o) || refuse_member(a, h)) {
        return;
    }
    path = main_path(a, &e);
    if (path == NULL || !idle(a)) {
        if (path == NULL) {
            fail(a, &e);
        }
        return;
    }
    if (begin_check_own(&o, &e) != DUST_OK || unmarked(a, path, &e) != DUST_OK || make_ready(a, &e) != DUST_OK ||
        adopt_new_member(a->c, path, &o, false, &h, &e) != DUST_OK) {
        fail(a, &e);
        return;
    }
    text(a, h->address);
}

static void fn_join(struct args *a, struct hosted *h)
{
    struct start_options o;
    const char *path;
    struct err e;

    read_options(a, &o, arg_text(a, 1), arg_text(a, 2));
    if ((o.join != NULL && started_over(a, h, &o)) || refuse_member(a, h)) {
        return;
    }
    path = main_path(a, &e);
    if (path == NULL) {
        fail(a, &e);
        return;
    }
    if (!idle(a)) {
        return;
    }
    if (enroll_prepare_join(a->c, &o, &e) != DUST_OK || adopt_new_member(a->c, path, &o, true, &h, &e) != DUST_OK) {
        fail(a, &e);
        return;
    }
    text(a, h->address);
}

/* Fills in the warning only for a connection at the level `stale`, or only for one at another. */
static void warn_if_behind_log(struct args *a, struct hosted *h, bool at_stale, char warning[ERR_TEXT_MAX])
{
    const struct dfile *f = lookup_file(a->c);
    struct rows out = {.n = 0};
    struct err e;

    if (h != NULL && f != NULL && (f->consistency == CONSISTENCY_STALE) == at_stale &&
        tables_status(a->c, h, "behind_log", &out, &e) == DUST_OK && out.cells[0].type == CELL_TEXT) {
        snprintf(warning, ERR_TEXT_MAX, "; warning: %s", out.cells[0].text);
    }
    rows_free(&out);
}

static void fn_backup(struct args *a, struct hosted *h)
{
    char said[100 + ERR_TEXT_MAX], warning[ERR_TEXT_MAX] = "";
    int n, size;
    struct err e;
    const char *path = main_path(a, &e);

    warn_if_behind_log(a, h, true, warning); /* first, because the member may catch up during the copy */
    if (path == NULL || (h == NULL && permission_of(path) == PERMISSION_WRITE && unmarked(a, path, &e) != DUST_OK) ||
        backup_run(a->c->lib, path, lookup_file(a->c), arg_text(a, 0), &n, &size, &e) != DUST_OK) {
        fail(a, &e);
        return;
    }
    warn_if_behind_log(a, h, false, warning); /* such a copy has waited for the member to catch up */
    snprintf(said, sizeof said, "%d pages of %d bytes%s", n, size, warning);
    text(a, said);
}

static void give(struct args *a, const struct rows *out);

/* The table needs a read transaction, as any does for SQLite, and may not get it. */
static void fn_status(struct args *a, struct hosted *h)
{
    const char *name = arg_text(a, 0);
    struct rows out = {.n = 0};
    struct err e;

    if ((h != NULL || a->c->files != NULL) && (a->n == 0 || name != NULL) &&
        tables_status(a->c, h, name, &out, &e) != DUST_OK) {
        fail(a, &e);
    } else {
        give(a, &out); /* never a member, or no name: NULL */
    }
    rows_free(&out);
}

static void fail_without_member(struct args *a, const char *function)
{
    const char *path = private_cache_main_path(a->c->lib, a->c->db);
    struct err e;

    if (a->c->files != NULL || path == NULL || !registry_is_member_path(path) || unmarked(a, path, &e) == DUST_OK) {
        err_set(&e, DUST_MISUSE,
            "%s(): this connection's database is not a member of a cluster. To create a cluster, run SELECT "
            "dust_start('127.0.0.1:4001')",
            function);
    }
    fail(a, &e);
}

/* Reads the optional last argument of dust_lock and dust_unlock. Fails the call, and returns false, if it is wrong. */
static bool read_poll(struct args *a, int i, bool *polls)
{
    const char *word = arg_text(a, i);
    struct err e;

    *polls = i < a->n;
    if (!*polls || (word != NULL && strcmp(word, "poll") == 0)) {
        return true;
    }
    err_set(&e, DUST_MISUSE, "the optional last argument of dust_lock and dust_unlock can only be 'poll'");
    fail(a, &e);
    return false;
}

static void give_lock_result(struct args *a, int rv, int64_t result, const struct err *e)
{
    if (rv != DUST_OK) {
        fail(a, e);
    } else if (result == LOCK_RESULT_NULL) {
        a->api->result_null(a->ctx);
    } else {
        a->api->result_int64(a->ctx, result);
    }
}

static void fn_lock(struct args *a, struct hosted *h)
{
    int type = a->api->value_numeric_type(a->v[1]);
    int64_t ms = type == SQLITE_INTEGER || type == SQLITE_FLOAT ? a->api->value_int64(a->v[1]) : -1, result = 0;
    struct err e;
    bool polls;

    if (h == NULL) {
        fail_without_member(a, "dust_lock");
    } else if (read_poll(a, 2, &polls)) {
        int rv = lock_function_take(a->c, arg_text(a, 0), ms, polls, &result, &e);

        give_lock_result(a, rv, result, &e);
    }
}

/* A lock can still be given up after its member has left the cluster. */
static void fn_unlock(struct args *a, struct hosted *h)
{
    int64_t result = 0;
    struct err e;
    bool polls;

    if (h == NULL && a->c->locks.file == NULL) {
        fail_without_member(a, "dust_unlock");
    } else if (read_poll(a, 1, &polls)) {
        int rv = lock_function_release(a->c, arg_text(a, 0), polls, &result, &e);

        give_lock_result(a, rv, result, &e);
    }
}

static void fn_reserve(struct args *a, struct hosted *h)
{
    (void)h;
    attempt_reserve(a->c, a->ctx, a->v[0]);
}

static void fn_failure(struct args *a, struct hosted *h)
{
    (void)h;
    attempt_failure(a->c, a->ctx, a->v[0]);
}

/* SQL cannot make such a pointer, so for SQL the function does nothing. */
static void fn_archive_api(struct args *a, struct hosted *h)
{
    const struct archive_api **out = a->api->value_pointer(a->v[0], ARCHIVE_API_TYPE);
    const struct run_api **run = a->api->value_pointer(a->v[0], RUN_API_TYPE);

    (void)h;
    if (out != NULL) {
        *out = &archive_api;
    }
    if (run != NULL) {
        *run = &run_api;
    }
}

static const struct function functions[] = {
    {"dust connection", 0,
        fn_version}, /* for its destructor; no program has one of this name, which would replace it */
    {"dust_version", 0, fn_version},
    {"dust_start", 1, fn_start},
    {"dust_start", 2, fn_start},
    {"dust_join", 2, fn_join},
    {"dust_join", 3, fn_join},
    {"dust_backup", 1, fn_backup},
    {"dust_reserve", 1, fn_reserve},
    {"dust_failure", 1, fn_failure},
    {"dust_recover", 2, fn_recover},
    {"dust_recover", 3, fn_recover},
    {"dust_status", 0, fn_status},
    {"dust_status", 1, fn_status},
    {"dust_lock", 2, fn_lock},
    {"dust_lock", 3, fn_lock},
    {"dust_unlock", 1, fn_unlock},
    {"dust_unlock", 2, fn_unlock},
    {ARCHIVE_API_FUNCTION, 1, fn_archive_api},
};
#define N_FUNCTIONS (sizeof functions / sizeof functions[0])

/* These go to the member's first database, because the host process may stop serving the connection's own. */
static bool closes_databases(const struct callable *what)
{
    return strcmp(what->name, "dust_leave") == 0 || strcmp(what->name, "dust_drop") == 0 ||
           strcmp(what->name, "dust_rename") == 0;
}

/* What would wait for this very connection is refused at once. */
static bool may_call(struct args *a, const struct callable *what)
{
    struct err e;

    if (closes_databases(what)) {
        return idle(a);
    }
    for (struct dfile *f = a->c->files; what->columns != 0 && strcmp(what->name, "dust_outcome") == 0 && f != NULL;
         f = f->next) {
        if (write_is_active(f->write_state) || f->has_turn) {
            err_set(&e, DUST_MISUSE,
                "dust_outcome(id): a write transaction is open on this connection: commit or roll back first");
            fail(a, &e);
            return false;
        }
    }
    return true;
}

static void give(struct args *a, const struct rows *out)
{
    const struct cell *c = out->n != 0 ? &out->cells[0] : NULL;

    if (c == NULL || c->type == CELL_NULL) {
        a->api->result_null(a->ctx);
    } else if (c->type == CELL_INT) {
        a->api->result_int64(a->ctx, c->i);
    } else {
        text(a, c->text);
    }
}

/* dust_wait, in slices. */
static int call_wait(struct args *a, const struct callable *what, struct hosted *h, const struct rows *args,
    struct rows *out, struct err *e)
{
    struct cell *ms = &args->cells[1];
    int64_t left = cell_get_int(ms);
    uint64_t until = clock_ms() + (uint64_t)left;
    int rv;

    for (;;) {
        cell_int(ms, (uint64_t)(left < WAIT_SLICE_MS || left > CALL_WAIT_MAX_MS ? left : WAIT_SLICE_MS));
        rv = call_member(h, lookup_file(a->c), CALL_FUNCTION, what, args, out, e);
        left = (int64_t)(until - clock_ms());
        if (rv != DUST_OK || out->n == 0 || out->cells[0].i != 0 || left <= 0) {
            return rv;
        }
        if (interrupt_flag_is_set(a->c->lib, a->c->db)) {
            return err_set(e, DUST_INTERRUPTED, "interrupted");
        }
        rows_free(out);
    }
}

static void call_callable(struct args *a, const struct callable *called, struct hosted *h)
{
    const struct callable *fenced = databases_fenced_call(called->name);
    const struct dfile *f = fenced != NULL ? lookup_file(a->c) : NULL;
    const struct callable *what = f != NULL && fencing_first_token(f) != 0 ? fenced : called;
    struct rows args = {.columns = what->n_args}, out = {.columns = 1};
    struct cell *row = what->n_args != 0 ? row_new(&args) : NULL;
    struct err e;
    int rv;

    if (!may_call(a, what)) {
        rows_free(&args);
        return;
    }
    if (what != called) {
        cell_int(&row[called->n_args], fencing_first_token(f));
    }
    for (unsigned i = 0; i < called->n_args; i++) {
        switch (a->api->value_type(a->v[i])) {
        case SQLITE_NULL:
            break;
        case SQLITE_INTEGER:
        case SQLITE_FLOAT:
            cell_int(&row[i], (uint64_t)a->api->value_int64(a->v[i]));
            break;
        default:
            cell_text(&args, &row[i], arg_text(a, (int)i) != NULL ? arg_text(a, (int)i) : "");
        }
    }
    rv = args.nomem                             ? err_set(&e, DUST_NOMEM, "out of memory")
         : strcmp(what->name, "dust_wait") == 0 ? call_wait(a, what, h, &args, &out, &e)
         : h->first != NULL && closes_databases(what)
             ? call_member(h->first, NULL, CALL_FUNCTION, what, &args, &out, &e)
             : call_member(h, lookup_file(a->c), CALL_FUNCTION, what, &args, &out, &e);
    if (rv != DUST_OK) {
        fail(a, &e);
    } else {
        give(a, &out);
    }
    rows_free(&args);
    rows_free(&out);
}

/* Decides whether this connection, and the statement that calls the function, may do so. */
static int check_call(struct args *a, const struct registration *r, struct err *e)
{
    const char *name = r->f != NULL ? r->f->name : r->callable->name;
    const char *path = private_cache_main_path(a->c->lib, a->c->db);
    int rv = caller_check(a->c, name, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = powers_check_function(a->c, name, e);

    /* A member's file is read-only for a connection that has not reached the member. Say why it has not. */
    if (rv != DUST_OK && a->c->is_admin && a->c->files == NULL && path != NULL && *path != '\0') {
        (void)unmarked(a, path, e);
    }
    return rv;
}

static void call(unsigned number, sqlite3_context *ctx, int n, sqlite3_value **v)
{
    struct sqlite_lib *lib = sqlite_api_at(number);
    const struct registration *r = lib->api->user_data(ctx);
    struct args a = {.api = lib->api, .c = r->c, .ctx = ctx, .n = n, .v = v};
    struct hosted *h = lookup_member(r->c);
    bool within = registry_in_function; /* the SQL that one of them runs may call another */
    struct err e;

    registry_in_function = true;
    if (r->usage != NULL) {
        usage_explain(r->usage, &e);
        fail(&a, &e);
    } else if (check_call(&a, r, &e) != DUST_OK) {
        fail(&a, &e);
    } else if (r->f != NULL) {
        r->f->run(&a, h);
    } else if (h == NULL) {
        fail_without_member(&a, r->callable->name);
    } else {
        if (strcmp(r->callable->name, "dust_leave") == 0) {
            departure_note_own_request();
        }
        call_callable(&a, r->callable, h);
    }
    registry_in_function = within;
}

#define TRAMPOLINES(X) X(0) X(1) X(2) X(3) X(4) X(5) X(6) X(7)
#define X(i)                                                                                                           \
    static void call_##i(sqlite3_context *ctx, int n, sqlite3_value **v)                                               \
    {                                                                                                                  \
        call(i, ctx, n, v);                                                                                            \
    }
TRAMPOLINES(X)
#undef X

static void (*const trampolines[LIBS_MAX])(sqlite3_context *, int, sqlite3_value **) = {
#define X(i) call_##i,
    TRAMPOLINES(X)
#undef X
};

static void destroy(void *arg)
{
    free(arg);
}

/* The destructor of the first one tells that the connection is gone; or that it could not be registered. */
static void destroy_last(void *arg)
{
    struct registration *r = arg;

    if (r->c->end_told) {
        conn_forget(r->c);
    }
    free(r);
}

static int register_usages(struct conn *c)
{
    int rc = SQLITE_OK;

    for (size_t i = 0; rc == SQLITE_OK && i < n_usages; i++) {
        struct registration *r = calloc(1, sizeof *r);

        if (r == NULL) {
            return SQLITE_NOMEM;
        }
        r->c = c;
        r->usage = &usages[i];
        rc = c->lib->api->create_function_v2(c->db, usages[i].name, -1, SQLITE_UTF8 | SQLITE_DIRECTONLY, r,
            trampolines[c->lib->number], NULL, NULL, destroy);
    }
    return rc;
}

int functions_register(struct conn *c)
{
    int rc = SQLITE_OK;

    for (size_t i = c->end_told ? 1 : 0; rc == SQLITE_OK && i < N_FUNCTIONS + n_member_functions; i++) {
        struct registration *r = calloc(1, sizeof *r);
        bool here = i < N_FUNCTIONS;
        const char *name = here ? functions[i].name : member_functions[i - N_FUNCTIONS].name;
        int n_args = here ? functions[i].n_args : (int)member_functions[i - N_FUNCTIONS].n_args;

        if (r == NULL) {
            return SQLITE_NOMEM;
        }
        r->c = c;
        r->f = here ? &functions[i] : NULL;
        r->callable = here ? NULL : &member_functions[i - N_FUNCTIONS];
        rc = c->lib->api->create_function_v2(c->db, name, n_args,
            SQLITE_UTF8 | (here && functions[i].run == fn_version ? 0 : SQLITE_DIRECTONLY), r,
            trampolines[c->lib->number], NULL, NULL, i == 0 ? destroy_last : destroy);
        if (i == 0 && rc == SQLITE_OK) {
            c->end_told = true; /* from here on the destructor forgets the connection */
        }
    }
    return rc == SQLITE_OK ? register_usages(c) : rc;
}
