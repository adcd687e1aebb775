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
void http_reload(void);
void http_stop(void);

/* For the end of the process: logs, once, how many queued requests were not written. Returns EXIT_QUEUE_LOST if there are
 * any, or else EXIT_OK. Any thread. */
int http_report_lost_queue(void);

/* Has http_start started a server? Any thread. */
bool http_is_on(void);

#endif
