/* lookup - finds a database in the member's table dust_databases. It opens no file, and wakes no database. */
#ifndef DUST_TOOLS_HTTP_LOOKUP_H
#define DUST_TOOLS_HTTP_LOOKUP_H

#include "tools/dust/http/core/request.h"

struct found {
    bool exists; /* otherwise the rest is not set */
    uint64_t id;
    char path[PATH_MAX], state[16], error[HTTP_ERROR_MAX];
};

/* Both functions look for r->database. They reply with an error and return false if they cannot tell. */

/* In what this member has applied. */
bool lookup_here(struct http_request *r, struct found *out);

/* After this member has applied everything that was acknowledged anywhere. That needs a leader. */
bool lookup_confirmed(struct http_request *r, struct found *out);

/* Has the member another database besides its first? The answer can be a tenth of a second old. */
bool lookup_has_several(struct server *server);

/* The 404 for a name that was not found. */
void lookup_reply_unknown(struct http_request *r);

#endif
