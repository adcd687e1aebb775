/* access - who may use the server.
 *
 * With a users file, the login decides. Without one, the rights of the connecting user to the files do (client.h).
 *
 * A browser lets any web page send requests to any address, also to localhost. Two headers that the page cannot forge
 * give such a request away: Origin names the page, and Host names the page's own domain if that domain was made to
 * resolve to this machine. */
#ifndef DUST_TOOLS_HTTP_ACCESS_H
#define DUST_TOOLS_HTTP_ACCESS_H

#include "tools/dust/http/core/request.h"

/* Checks the request's login, if there is a users file. Call it before the others. */
void access_log_in(struct http_request *r);

/* Replies with 403 and returns false if the Host is foreign while the request has no login. */
bool access_check_host(struct http_request *r);

/* Replies with 403 and returns false if the Origin is foreign. */
bool access_check_origin(struct http_request *r);

/* Replies with 401 and returns false if the request lacks one of these permissions (users.h). */
bool access_check_permissions(struct http_request *r, unsigned needed);

/* The next three are for a server without a users file. With one, they return true. Otherwise each replies with 403 and
 * returns false if the local user may not do this. */

/* To use the database that the request names, as far as can be told without looking it up; or else the first one. */
bool access_check_user(struct http_request *r, const char *name);

/* To write the database at this path. */
bool access_check_database(struct http_request *r, const char *path);

/* To create or delete a file at this path. */
bool access_check_directory(struct http_request *r, const char *path);

/* For a route that is open to all local users: is this one of those who may use no other? */
bool access_is_stranger(struct http_request *r);

/* For a route that needs only the permission to query: may the request also write? */
bool access_may_execute(const struct http_request *r);

/* May the request see the SQL in dust_log? */
bool access_may_read_log(const struct http_request *r);

/* Replies with 403 and returns false if the request may not follow the changes of all databases at once. */
bool access_check_all_databases(struct http_request *r);

/* Adds the headers for CORS and for logging in to the reply. */
void access_add_headers(struct http_request *r);

#endif
