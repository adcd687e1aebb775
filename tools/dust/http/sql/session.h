/* session - a SQLite connection to one database, lent to one request at a time, or to a stream of libSQL's protocol.
 *
 *   idle ──session_take──▶ in use ──session_give──▶ idle, or closed if the request has left anything in it
 *
 * Invariants:
 * - An idle session has no transaction, no temporary object and no changed PRAGMA, so nothing leaks between requests.
 * - A client's SQL runs only in a session that sandbox.h guards.
 * - That SQL sees the statements in dust_log only if its request may (access.h).
 * - There are at most SESSIONS_MAX of each kind for each database, so a flood of queries cannot keep a probe from
 *   being answered.
 * - A session is connected to the database with the id that it was asked for, and never to a later one of that name.
 *
 * Failure cases. A watchdog thread interrupts a statement, and session_interruption says why, if:
 * - the time given to session_limit is up;
 * - the client has closed its connection;
 * - the server is stopping.
 * It cannot end a wait for the write lock, which has the same time limit, or a commit, which has the member's
 * `timeout`. */
#ifndef DUST_TOOLS_HTTP_SESSION_H
#define DUST_TOOLS_HTTP_SESSION_H

#include <sqlite3.h>

#include "tools/dust/http/core/request.h"
#include "tools/dust/http/sql/change_counts.h"
#include "tools/dust/http/util/watchdog.h"

#define SESSIONS_MAX 256u

/* Reads the schema again, and fails if SQLite cannot parse a definition in it. */
#define SESSION_PARSE_SCHEMA "PRAGMA writable_schema = RESET; SELECT 1 FROM sqlite_master LIMIT 0"

enum session_kind {
    SESSION_READ,   /* for a client's SQL; it cannot write, not even to a temporary table */
    SESSION_WRITE,  /* for a client's SQL; a plain BEGIN takes the write lock before it reads */
    SESSION_STREAM, /* for a stream's SQL; foreign keys are on, and a plain BEGIN is dust's `auto` */
    SESSION_OWN,    /* for the server's own SQL only: it has no sandbox, and must be given back as it was taken */
    SESSION_ADMIN,  /* likewise, but it alone can administer the cluster, so it must not be used on any table */
    SESSION_KINDS
};

/* dust's read consistency. Writes use LEVEL_CURRENT, at which they wait only for an answer that no commit confirms. */
enum level { LEVEL_STALE, LEVEL_CURRENT, LEVEL_FRESH, LEVEL_LINEARIZABLE };

struct session;

/* Takes a session of the request's database at this level. If there is none to be had, it replies with 503 and returns NULL. */
struct session *session_take(struct http_request *r, enum session_kind kind, enum level level);

/* The same for another database. */
struct session *session_take_of(
    struct http_request *r, struct http_database *d, enum session_kind kind, enum level level);

/* The same as session_take, but it returns the reason in `error` instead of replying. */
struct session *session_try_take(
    struct http_request *r, enum session_kind kind, enum level level, char error[HTTP_ERROR_MAX]);

/* The same without a request, so no client is watched. Returns NULL with the reason in `error`. */
struct session *session_take_for_server(
    struct http_database *d, enum session_kind kind, enum level level, char error[HTTP_ERROR_MAX]);

/* Rolls back what is open. All statements must have been finalized. NULL is fine. */
void session_give(struct session *s);

/* Have session_give close it, because the caller has changed a setting of the connection. */
void session_discard(struct session *s);

/* Has it been discarded, or has the client's SQL changed a setting or touched a temporary object? */
bool session_is_changed(const struct session *s);

/* For a session that is kept from one request to the next: the socket of the present one, or -1. */
void session_watch_client(struct session *s, int socket);

/* For a SESSION_STREAM: lets it write, or not, until it is given back. */
void session_set_read_only(struct session *s, bool is_read_only);

/* Would a commit fail now because of a deferred foreign key? */
bool session_has_broken_key(const struct session *s);

/* It replaces changes() and total_changes() only in a SESSION_STREAM. */
struct change_counter *session_counter(struct session *s);

sqlite3 *session_db(const struct session *s);
struct http_database *session_served(const struct session *s);

/* For read transactions that begin afterwards. `freshness_ms` counts only with LEVEL_FRESH. */
void session_set_level(struct session *s, enum level level, uint64_t freshness_ms);

/* Interrupts whatever runs after `ms` from now. 0 ends the limit, and the watch on the client too. Set it before each
 * statement, and end it while waiting for the client. */
void session_limit(struct session *s, uint64_t ms);

/* Why the watchdog has interrupted since the last session_limit. */
enum interruption session_interruption(struct session *s);

/* sqlite3_prepare_v2 for a client's SQL. */
int session_prepare(struct session *s, const char *sql, int n, sqlite3_stmt **stmt, const char **tail);

/* Like sqlite3_finalize, but a short statement is kept, in place of the one kept before. */
void session_keep(struct session *s, sqlite3_stmt *stmt);

/* Hands over the kept statement, without bindings, if `sql` is exactly its text. Otherwise it returns NULL. */
sqlite3_stmt *session_reuse(struct session *s, const char *sql);

/* The text for the connection's last error. It names the cause where SQLite would only say "not authorized" or
 * "database is locked". Valid until the session is used again. */
const char *session_error(struct session *s);

/* ---- for the server ---- */

struct sessions *sessions_new(struct http_database *d);

bool sessions_are_in_use(struct sessions *all);

/* Every session must have been given back. */
void sessions_free(struct sessions *all);

#endif
