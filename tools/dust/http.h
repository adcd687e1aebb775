/* http - loads and runs the HTTP server for `dust serve` (tools/http/core/module.h). Without --http, all of it
 * does nothing. Main thread only. */
#ifndef DUST_TOOLS_HTTP_H
#define DUST_TOOLS_HTTP_H

#include <stdbool.h>

#include "tools/dust/command.h"

/* These two return EXIT_OK, or print an error and return its exit code. */
int http_start(const struct request *r, void (*log)(const char *line));
int http_attach(const char *path);

void http_tick(void);
void http_stop(void);

/* Has http_start started a server? Any thread. */
bool http_is_on(void);

#endif
