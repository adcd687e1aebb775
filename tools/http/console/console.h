/* console - serves the web console, whose files (console/) are compiled into the library. */
#ifndef DUST_TOOLS_HTTP_CONSOLE_H
#define DUST_TOOLS_HTTP_CONSOLE_H

#include "tools/http/core/request.h"

/* Everything under /console/. */
handler_fn console_get;

#endif
