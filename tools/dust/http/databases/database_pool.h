/* database_pool - the added databases that the server has open, and which one a request gets.
 *
 *   closed ──a request names it──▶ in use ◀──▶ idle ──two seconds pass, or its place is needed──▶ closed
 *
 * A database is in use while a request has it, a response is streamed from it, or its queue has requests.
 *
 * Invariants:
 * - Only a database in dust_databases is opened. So a request neither creates nor imports one.
 * - At most one database is open for each POOL_DESCRIPTORS that the process may have.
 * - Each has its own sessions and its own queue, so none waits for another's write lock.
 * - A database is closed outside the mutex, and only while it is idle.
 *
 * Failure cases:
 * - It is dropped or renamed: the next request sees that by its label, and looks the name up again. Requests that already have it
 *   fail. They never reach a new database of that name, because a session checks the id (session.c).
 * - All places are in use: the request waits its turn for ten seconds, and then gets 503. */
#ifndef DUST_TOOLS_HTTP_DATABASE_POOL_H
#define DUST_TOOLS_HTTP_DATABASE_POOL_H

#include "tools/dust/http/core/request.h"

#define POOL_DESCRIPTORS 32u

/* NULL without memory. */
struct database_pool *database_pool_new(struct server *server);

/* Sets r->served to the database that r->database names. Replies with an error and returns false if it cannot. */
bool database_pool_take(struct http_request *r);

/* Once the handler has returned, if database_pool_take has succeeded. */
void database_pool_give(struct http_request *r);

/* Has the next request for this id look it up again. */
void database_pool_forget(struct database_pool *all, uint64_t id);

/* The functions below are for the command's main thread. */

void database_pool_close_idle(struct database_pool *all);

/* Writes what is queued for any database, the first included, and refuses anything further. NULL is fine. */
void database_pool_stop(struct database_pool *all);

/* It must have been stopped, and no request may be left. NULL is fine. */
void database_pool_free(struct database_pool *all);

#endif
