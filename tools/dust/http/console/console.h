/* console - serves the web console, whose files (console/) are compiled into the library. */
#ifndef DUST_TOOLS_HTTP_CONSOLE_H
#define DUST_TOOLS_HTTP_CONSOLE_H

#include "tools/dust/http/core/request.h"

/* Everything under /console/. */
handler_fn console_get;

/* Is it a browser's request for a page that its user may not see? Then console_ask_for_login answers it. */
bool console_needs_login(const struct http_request *r);

/* Replies with 401, and with a text that the browser shows once its prompt is closed. */
void console_ask_for_login(struct http_request *r);

#endif
