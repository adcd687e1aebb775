/* pragmas - PRAGMAs that a request must not run, or that would do nothing.
 *
 * In rqlite a setting stays on the connection, so clients send it in a request of its own. Here it ends with that
 * request. Mostly that is harmless, and drivers do it when they connect, so it is only logged. But a client that takes
 * foreign keys to be off goes on to drop a table, and loses the rows that refer to it. */
#ifndef DUST_TOOLS_HTTP_PRAGMAS_H
#define DUST_TOOLS_HTTP_PRAGMAS_H

#include "tools/dust/http/core/request.h"
#include "tools/dust/http/sql/body.h"

/* Does it set something for the connection, as opposed to asking or changing the database? */
bool pragmas_is_setting(const struct sql_pragma *pragma);

/* Call it before any statement runs. If the request is refused, it replies and returns false. */
bool pragmas_check(struct http_request *r, const struct body *body);

#endif
