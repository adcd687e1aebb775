/* watch - `dust doctor --alert`: watches the member until SIGTERM, and tells the operator (decision.h). */
#ifndef DUST_TOOLS_ALERT_WATCH_H
#define DUST_TOOLS_ALERT_WATCH_H

#include "tools/dust/cli/command.h"

/* Returns an exit code. */
int alert_watch(const struct request *r);

#endif
