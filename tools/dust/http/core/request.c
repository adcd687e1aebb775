#include "tools/dust/http/core/request.h"

#include <microhttpd.h>

const char *request_header(const struct http_request *r, const char *name)
{
    return MHD_lookup_connection_value(r->connection, MHD_HEADER_KIND, name);
}
