/* http - loads and runs the servers of --http and --probe for the host (host.h), if it has them. One thread at a time. */
#ifndef DUST_TOOLS_HTTP_H
#define DUST_TOOLS_HTTP_H

#include "tools/dust/http/core/module.h"

/* These three return EXIT_OK, or print an error and return its exit code. */
int http_start(struct http_options options, const char *probe, bool has_program);
int http_attach(const char *path);
int http_stop(void);

void http_tick(void);
void http_reload(void);

/* For the end of the process: logs, once, how many queued requests were not written. Returns EXIT_QUEUE_LOST if there are
 * any, or else EXIT_OK. Any thread. */
int http_report_lost_queue(void);

#endif
