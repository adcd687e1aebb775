/* status - /status: the parts of rqlite's that clients read, and dust's own tables under the key `dust`. */
#ifndef DUST_TOOLS_HTTP_STATUS_H
#define DUST_TOOLS_HTTP_STATUS_H

#include "tools/dust/http/core/request.h"

handler_fn status_get;

#endif
