/* databases - the routes that list, create and drop the member's databases. */
#ifndef DUST_TOOLS_HTTP_DATABASES_H
#define DUST_TOOLS_HTTP_DATABASES_H

#include "tools/dust/http/core/request.h"

/* GET /databases */
void databases_list(struct http_request *r);

/* PUT and DELETE /NAME/db */
void databases_change(struct http_request *r);

#endif
