/* changes - the route of the change feed. */
#ifndef DUST_TOOLS_HTTP_CHANGES_H
#define DUST_TOOLS_HTTP_CHANGES_H

#include "tools/dust/http/core/request.h"

void changes_get(struct http_request *r);

#endif
