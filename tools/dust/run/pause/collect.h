/* collect - makes the databases in the directory the cluster's, by the findings of comparison.h (README.md). */
#ifndef DUST_TOOLS_PAUSE_COLLECT_H
#define DUST_TOOLS_PAUSE_COLLECT_H

#include "tools/dust/run/pause/paused_directory.h"

/* Records the findings and acts on them. The record stays, because the files have yet to be stored. After a failure, the
 * directory has to be reopened (reopen.h). */
int collect_databases(struct paused_directory *p);

#endif
