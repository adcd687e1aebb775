/* data - the routes that run a client's SQL. They decode the request, and pass it to reader.h, writer.h or queue.h. */
#ifndef DUST_TOOLS_HTTP_DATA_H
#define DUST_TOOLS_HTTP_DATA_H

#include "tools/dust/http/core/request.h"

handler_fn data_execute, data_query, data_request;

/* /db/sql shows how rqlite rewrites SQL before it replicates it. dust replicates pages, and rewrites nothing. */
handler_fn data_sql;

#endif
