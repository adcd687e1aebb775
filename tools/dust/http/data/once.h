/* once - refuses a write whose parameter `request_id` this server has seen before.
 *
 * A browser sends a request again, even a POST, if a connection that it has used before ends without an answer. The page is not
 * told. So the console gives each request an id, and the second copy gets 409 instead of running.
 *
 * Any thread. The ids are in this process's memory, so a copy runs if it reaches another member, or comes after a restart or after
 * ONCE_IDS other ids. */
#ifndef DUST_TOOLS_HTTP_ONCE_H
#define DUST_TOOLS_HTTP_ONCE_H

#include "tools/dust/http/core/request.h"

#define ONCE_IDS 1024

/* Notes the request's id, if it has one. Returns false after a reply. */
bool once_admit(struct http_request *r);

#endif
