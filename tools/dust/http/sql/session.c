#include "tools/dust/http/sql/session.h"

#include <assert.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/common/any_schema.h"
#include "tools/dust/common/statement.h"
#include "tools/dust/http/core/access.h"
#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/sql/functions.h"
#include "tools/dust/http/sql/sandbox.h"
#include "vfs/util/clock.h"
#include "vfs/util/text_match.h"

#define WAIT_MS 2000u /* for a session, when all are in use */
#define FRESHNESS_MAX_MS 86400000u
#define KEPT_SQL_MAX 2048u
#define SERVICE_UNAVAILABLE 503
#define LOG_REFUSAL                                                                                                    \
    "dust_log.statements has the SQL of every database. Log in as a user with the permission \"backup\", or without "  \
    "--auth connect as the owner of the member's first database"

struct session {
    struct sessions *all;
    struct session *next; /* among the idle ones */
    enum session_kind kind;
    sqlite3 *db;
    uint64_t stamp; /* http_database_stamp, from just before it was opened */
    sqlite3_stmt *kept;
    enum level level;
    uint64_t freshness_ms;
    bool shows_log; /* PRAGMA dust_admin is on. That gives a client's SQL no more, because the functions are removed */
    bool is_read_only; /* by session_set_read_only */
    struct change_counter counter;
    struct sandbox sandbox;
    struct watch watch;
    char error[HTTP_ERROR_MAX];
};

struct pool {
    struct session *idle; /* the one used last comes first, because its cache is the warmest */
    unsigned open;
    pthread_cond_t given;
};

struct sessions {
    struct http_database *served;
    struct watchdog *watchdog; /* the server's */
    pthread_mutex_t mutex;
    unsigned in_use;
    struct pool pools[SESSION_KINDS];
};

/* Runs the server's own SQL, to which the sandbox does not apply. */
static int run_own(struct session *s, const char *sql)
{
    int rc;

    s->sandbox.suspended = true;
    rc = sqlite3_exec(s->db, sql, NULL, NULL, NULL);
    s->sandbox.suspended = false;
    return rc;
}

static bool may_write(enum session_kind kind)
{
    return kind == SESSION_WRITE || kind == SESSION_STREAM;
}

static const char *transactions_of(enum session_kind kind)
{
    if (kind == SESSION_STREAM) {
        return "auto";
    }
    return kind == SESSION_WRITE ? "immediate" : "deferred";
}

/* Sets a new connection up for its kind of session. Whatever options the member keeps, a client's reads are never
 * speculative. */
static int configure(struct session *s)
{
    const struct http_options *o = &s->all->served->server->options;
    char sql[256];
    int rc;

    sqlite3_busy_timeout(s->db, (int)o->statement_ms);
    sqlite3_db_config(s->db, SQLITE_DBCONFIG_DQS_DML, 1, NULL);
    sqlite3_db_config(s->db, SQLITE_DBCONFIG_DQS_DDL, 1, NULL);
    /* This has SQLite leave out definitions that it cannot parse, so a session opens, and the member's state can be
     * read, with any schema. It is undone before a client's SQL runs. */
    sqlite3_db_config(s->db, SQLITE_DBCONFIG_WRITABLE_SCHEMA, 1, NULL);
    snprintf(sql, sizeof sql,
        "PRAGMA dust_consistency = stale; PRAGMA dust_speculative_reads = 0; PRAGMA dust_transactions = %s;"
        "PRAGMA foreign_keys = %d; SELECT dust_id()",
        transactions_of(s->kind), o->foreign_keys || s->kind == SESSION_STREAM);
    s->level = LEVEL_STALE;
    s->shows_log = true;
    rc = run_own(s, sql);

    /* From here on, each kind is confined further: all but SESSION_ADMIN lose functions, and a client's also get the
     * sandbox. */
    if (rc != SQLITE_OK || s->kind == SESSION_ADMIN) {
        return rc;
    }
    rc = functions_remove_usage_variants(s->db);
    if (rc == SQLITE_OK) {
        rc = functions_remove_refused(s->db, may_write(s->kind));
    }
    if (rc != SQLITE_OK || s->kind == SESSION_OWN) {
        return rc;
    }

    /* An authorizer would not do, because SQLite does not ask it about the columns of a USING. */
    rc = sqlite3_create_module(s->db, "dust_starts", NULL, NULL);
    if (rc == SQLITE_OK && s->kind == SESSION_STREAM) {
        rc = change_counter_install(&s->counter, s->db);
    }
    if (rc != SQLITE_OK) {
        return rc;
    }
    rc = run_own(s, "PRAGMA writable_schema = RESET");
    return rc == SQLITE_OK ? sandbox_enter(&s->sandbox, s->db, may_write(s->kind)) : rc;
}

static void close_session(struct session *s)
{
    sqlite3_finalize(s->kept);
    sqlite3_close_v2(s->db);
    free(s);
}

/* Checks that the path still leads to this database. Opening a file without a label could import it, and a link could
 * lead to any file. */
static bool may_open(const struct http_database *d, char error[HTTP_ERROR_MAX])
{
    char real[PATH_MAX];

    if (http_database_is_gone(d->path, d->id)) {
        snprintf(error, HTTP_ERROR_MAX, HTTP_DATABASE_DROPPED);
        return false;
    }
    if (d->id != 0 && realpath(d->path, real) != NULL && strcmp(real, d->path) != 0) {
        snprintf(error, HTTP_ERROR_MAX, "cannot open the database: its path has a symbolic link. Remove the link");
        return false;
    }
    return true;
}

/* Checks that the connection has the database that was asked for. The name may have been dropped and created again
 * while it was being opened. */
static bool has_right_id(struct session *s)
{
    uint64_t id = s->all->served->id;

    return id == 0 || (uint64_t)one_int(s->db, "SELECT dust_status('database_id')", 0) == id;
}

/* Opens and configures a new session. Returns NULL, with the reason in `error`, if it cannot. */
static struct session *open_session(struct sessions *all, enum session_kind kind, char error[HTTP_ERROR_MAX])
{
    struct session *s = calloc(1, sizeof *s);
    int flags = kind == SESSION_READ ? SQLITE_OPEN_READONLY : SQLITE_OPEN_READWRITE;

    if (s == NULL) {
        snprintf(error, HTTP_ERROR_MAX, "out of memory");
        return NULL;
    }
    s->all = all;
    s->kind = kind;

    /* Take the stamp first, so that a rename during the open makes the session outdated. */
    s->stamp = http_database_stamp(all->served);
    if (sqlite3_open_v2(all->served->path, &s->db, flags | SQLITE_OPEN_URI, "dust") != SQLITE_OK ||
        configure(s) != SQLITE_OK) {
        snprintf(error, HTTP_ERROR_MAX, "cannot open the database: %s", sqlite3_errmsg(s->db));
        close_session(s);
        return NULL;
    }
    if (!has_right_id(s)) {
        snprintf(error, HTTP_ERROR_MAX, HTTP_DATABASE_DROPPED);
        close_session(s);
        return NULL;
    }
    s->watch.db = s->db;
    s->counter.db = s->db;
    return s;
}

/* Makes a session idle, or frees its place in the pool if `s` is NULL because it was closed. */
static void return_to_pool(struct sessions *all, enum session_kind kind, struct session *s)
{
    struct pool *pool = &all->pools[kind];

    pthread_mutex_lock(&all->mutex);
    if (s != NULL) {
        s->next = pool->idle;
        pool->idle = s;
    } else {
        pool->open--;
    }
    all->in_use--;
    pthread_cond_signal(&pool->given);
    pthread_mutex_unlock(&all->mutex);
}

/* Takes a session from the pool of its kind or opens a new one, and waits up to WAIT_MS if all are in use. */
static struct session *take(
    struct http_database *d, enum session_kind kind, enum level level, char error[HTTP_ERROR_MAX])
{
    struct timespec until = deadline_in_ms(WAIT_MS);
    struct sessions *all = d->sessions;
    struct pool *pool = &all->pools[kind];
    struct session *s;
    bool has_room;

    pthread_mutex_lock(&all->mutex);
    while (pool->idle == NULL && pool->open == SESSIONS_MAX &&
           pthread_cond_timedwait(&pool->given, &all->mutex, &until) == 0) {
    }

    /* Take an idle session, or else reserve a place for a new one, which is opened outside the mutex. */
    s = pool->idle;
    pool->idle = s != NULL ? s->next : NULL;
    has_room = s == NULL && pool->open < SESSIONS_MAX;
    pool->open += has_room;
    all->in_use += s != NULL || has_room;
    assert(pool->open <= SESSIONS_MAX);
    pthread_mutex_unlock(&all->mutex);

    /* A rename of the database has ended this connection, so a new one takes its place. */
    if (s != NULL && s->stamp != http_database_stamp(d)) {
        close_session(s);
        has_room = true;
    }
    if (has_room) {
        s = may_open(d, error) ? open_session(all, kind, error) : NULL;
        if (s == NULL) {
            return_to_pool(all, kind, NULL);
        }
    } else if (s == NULL) {
        snprintf(
            error, HTTP_ERROR_MAX, "too many requests: %u of this kind are already running. Retry later", SESSIONS_MAX);
    }
    if (s != NULL) {
        s->watch.socket = -1;
        atomic_store(&s->watch.reason, INTERRUPTION_NONE);
        session_set_level(s, level, s->freshness_ms);
    }
    return s;
}

static bool runs_clients_sql(enum session_kind kind)
{
    return kind == SESSION_READ || may_write(kind);
}

/* Sets whether a client's SQL can read the recorded SQL. Returns the session, or gives it back and returns NULL. */
static struct session *show_log(struct session *s, bool shows_log, char error[HTTP_ERROR_MAX])
{
    if (s == NULL || !runs_clients_sql(s->kind) || s->shows_log == shows_log) {
        return s;
    }
    if (run_own(s, shows_log ? "PRAGMA dust_admin = 1" : "PRAGMA dust_admin = 0") != SQLITE_OK) {
        snprintf(error, HTTP_ERROR_MAX, "cannot open the database: %s", sqlite3_errmsg(s->db));
        session_discard(s);
        session_give(s);
        return NULL;
    }
    s->shows_log = shows_log;
    return s;
}

struct session *session_take_for_server(
    struct http_database *d, enum session_kind kind, enum level level, char error[HTTP_ERROR_MAX])
{
    return show_log(take(d, kind, level, error), false, error);
}

struct session *session_take(struct http_request *r, enum session_kind kind, enum level level)
{
    return session_take_of(r, r->served, kind, level);
}

static struct session *take_for_request(struct http_request *r, struct http_database *d, enum session_kind kind,
    enum level level, char error[HTTP_ERROR_MAX])
{
    bool shows_log = runs_clients_sql(kind) && access_may_read_log(r);
    struct session *s = show_log(take(d, kind, level, error), shows_log, error);

    if (s != NULL) {
        session_watch_client(s, r->socket);
    }
    return s;
}

struct session *session_take_of(
    struct http_request *r, struct http_database *d, enum session_kind kind, enum level level)
{
    char error[HTTP_ERROR_MAX];
    struct session *s = take_for_request(r, d, kind, level, error);

    if (s == NULL) {
        reply_error(r, SERVICE_UNAVAILABLE, "%s", error);
    }
    return s;
}

struct session *session_try_take(
    struct http_request *r, enum session_kind kind, enum level level, char error[HTTP_ERROR_MAX])
{
    return take_for_request(r, r->served, kind, level, error);
}

/* Rolls back what the request has left open, and returns the session to its pool. */
void session_give(struct session *s)
{
    struct sessions *all;
    enum session_kind kind;

    if (s == NULL) {
        return;
    }
    all = s->all;
    kind = s->kind;
    watch_end(all->watchdog, &s->watch);
    session_set_read_only(s, false);

    /* Close a connection that has been changed or cannot be rolled back, so that the next request finds nothing of this
     * one. */
    if (s->sandbox.changed || (!sqlite3_get_autocommit(s->db) && run_own(s, "ROLLBACK") != SQLITE_OK)) {
        close_session(s);
        s = NULL;
    } else {
        s->sandbox.refusal = NULL;
    }
    return_to_pool(all, kind, s);
}

void session_discard(struct session *s)
{
    s->sandbox.changed = true;
}

bool session_is_changed(const struct session *s)
{
    return s->sandbox.changed;
}

void session_watch_client(struct session *s, int socket)
{
    s->watch.socket = socket;
}

bool session_has_broken_key(const struct session *s)
{
    int broken = 0, unused;

    sqlite3_db_status(s->db, SQLITE_DBSTATUS_DEFERRED_FKS, &broken, &unused, 0);
    return broken != 0;
}

struct change_counter *session_counter(struct session *s)
{
    return &s->counter;
}

sqlite3 *session_db(const struct session *s)
{
    return s->db;
}

struct http_database *session_served(const struct session *s)
{
    return s->all->served;
}

/* Applies a PRAGMA that only sets a value. If that fails, the session is closed when it is given back. */
static void set_or_discard(struct session *s, const char *pragma)
{
    /* It acts when it is compiled. Running it could only fail, by an interruption meant for another
     * statement. */
    sqlite3_stmt *stmt = NULL;

    s->sandbox.suspended = true;
    if (sqlite3_prepare_v2(s->db, pragma, -1, &stmt, NULL) != SQLITE_OK) {
        session_discard(s);
    }
    s->sandbox.suspended = false;
    sqlite3_finalize(stmt);
}

/* Sets the consistency of the session's reads. It runs a PRAGMA only for a value that changes. */
void session_set_level(struct session *s, enum level level, uint64_t freshness_ms)
{
    static const char *const names[] = {"stale", "current", "fresh", "linearizable"};
    char sql[64];

    if (level != s->level) {
        snprintf(sql, sizeof sql, "PRAGMA dust_consistency = %s", names[level]);
        set_or_discard(s, sql);
        s->level = level;
    }
    if (level == LEVEL_FRESH && freshness_ms != s->freshness_ms && freshness_ms != 0) {
        snprintf(sql, sizeof sql, "PRAGMA dust_freshness = %u",
            freshness_ms < FRESHNESS_MAX_MS ? (unsigned)freshness_ms : FRESHNESS_MAX_MS);
        set_or_discard(s, sql);
        s->freshness_ms = freshness_ms;
    }
}

void session_set_read_only(struct session *s, bool is_read_only)
{
    if (s->kind == SESSION_STREAM && s->is_read_only != is_read_only) {
        set_or_discard(s, is_read_only ? "PRAGMA query_only = 1" : "PRAGMA query_only = 0");
        s->is_read_only = is_read_only;
    }
}

void session_limit(struct session *s, uint64_t ms)
{
    if (ms != 0) {
        watch_begin(s->all->watchdog, &s->watch, ms);
    } else {
        watch_end(s->all->watchdog, &s->watch);
    }
}

enum interruption session_interruption(struct session *s)
{
    return atomic_load(&s->watch.reason);
}

int session_prepare(struct session *s, const char *sql, int n, sqlite3_stmt **stmt, const char **tail)
{
    int rc;

    s->sandbox.refusal = NULL;
    s->sandbox.compiling = sql;
    rc = sqlite3_prepare_v2(s->db, sql, n, stmt, tail);
    s->sandbox.compiling = NULL;
    return rc;
}

void session_keep(struct session *s, sqlite3_stmt *stmt)
{
    if (stmt == NULL || strnlen(sqlite3_sql(stmt), KEPT_SQL_MAX) == KEPT_SQL_MAX) {
        sqlite3_finalize(stmt);
        return;
    }
    sqlite3_reset(stmt);
    sqlite3_clear_bindings(stmt);
    sqlite3_finalize(s->kept);
    s->kept = stmt;
}

sqlite3_stmt *session_reuse(struct session *s, const char *sql)
{
    sqlite3_stmt *stmt = s->kept;

    if (stmt == NULL || strcmp(sqlite3_sql(stmt), sql) != 0) {
        return NULL;
    }
    s->kept = NULL;
    return stmt;
}

static void add_cause(struct session *s, const char *cause)
{
    size_t n = strlen(s->error);

    if (cause != NULL && *cause != '\0') {
        snprintf(s->error + n, sizeof s->error - n, ": %s", cause);
    }
}

/* Returns the connection's last error, with the cause added where SQLite's text does not give it. */
const char *session_error(struct session *s)
{
    int code = sqlite3_errcode(s->db) & 0xff;
    const char *refusal = s->sandbox.refusal;
    sqlite3_stmt *stmt = NULL;

    snprintf(s->error, sizeof s->error, "%s", sqlite3_errmsg(s->db));
    if (refusal == NULL && code == SQLITE_ERROR) {
        refusal = function_refusal_behind(s->error, may_write(s->kind));
    }
    if (code == SQLITE_ERROR && has_prefix_any_case(s->error, "dust_log.statements ")) {
        snprintf(
            s->error, sizeof s->error, LOG_REFUSAL); /* dust's own text advises a PRAGMA that a client cannot send */
    } else if (refusal != NULL) {
        add_cause(s, refusal);
        s->sandbox.refusal = NULL;
    } else if (schema_is_unknown_to(s->error)) {
        snprintf(s->error + strlen(s->error), sizeof s->error - strlen(s->error), ". " OWN_SQLITE_ADVICE,
            sqlite3_libversion());
    } else if (code == SQLITE_BUSY || code == SQLITE_IOERR || code == SQLITE_FULL || code == SQLITE_CANTOPEN) {
        /* SQLite does not let a VFS supply a message, so dust keeps the cause in its status. */
        if (statement_start(s->db, "SELECT dust_status('connection_error')", NULL, &stmt) == SQLITE_ROW) {
            add_cause(s, (const char *)sqlite3_column_text(stmt, 0));
        }
        sqlite3_finalize(stmt);
    }
    return s->error;
}

struct sessions *sessions_new(struct http_database *d)
{
    struct sessions *all = calloc(1, sizeof *all);

    if (all == NULL) {
        return NULL;
    }
    all->served = d;
    all->watchdog = d->server->watchdog;
    pthread_mutex_init(&all->mutex, NULL);
    for (int kind = 0; kind < SESSION_KINDS; kind++) {
        cond_init_monotonic(&all->pools[kind].given);
    }
    return all;
}

bool sessions_are_in_use(struct sessions *all)
{
    bool in_use;

    pthread_mutex_lock(&all->mutex);
    in_use = all->in_use != 0;
    pthread_mutex_unlock(&all->mutex);
    return in_use;
}

/* Closes the sessions of a database, which must all be idle, and frees their pools. */
void sessions_free(struct sessions *all)
{
    if (all == NULL) {
        return;
    }
    for (struct pool *pool = all->pools; pool < all->pools + SESSION_KINDS; pool++) {
        while (pool->idle != NULL) {
            struct session *s = pool->idle;

            pool->idle = s->next;
            close_session(s);
        }
        pthread_cond_destroy(&pool->given);
    }
    pthread_mutex_destroy(&all->mutex);
    free(all);
}
