/* feeding - the change feed and the webhook of the host (host.h). One thread at a time. Each function does nothing without
 * --changes or --webhook. */
#ifndef DUST_TOOLS_DUST_FEEDING_H
#define DUST_TOOLS_DUST_FEEDING_H

#include "tools/dust/cli/command.h"

/* Checks the flags, and returns an exit code. It starts no thread, so the process may still fork. `r` must stay valid. */
int feeding_configure(const struct request *r);

/* Call it about once a second while the member is open. It starts the feed if that is not running yet, and logs why it
 * cannot. The absolute path of the member's first database must stay valid. */
void feeding_tick(const char *path, void (*log)(const char *line));

int feeding_stop(void); /* returns EXIT_OK */

#endif
