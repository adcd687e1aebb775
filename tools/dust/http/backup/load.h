/* load - POST /db/load and POST /boot.
 *
 * The upload is complete, in a file without a name, before either begins. So a slow client holds no lock, and a crash
 * leaves nothing behind. load_file.h and load_sql.h have the failure cases. */
#ifndef DUST_TOOLS_HTTP_LOAD_H
#define DUST_TOOLS_HTTP_LOAD_H

#include "tools/dust/http/core/request.h"

handler_fn load_post, load_boot;

#endif
