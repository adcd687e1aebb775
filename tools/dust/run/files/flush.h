/* flush - flushes the directories' file systems once a minute if files have changed, on a thread of its own. The store has every
 * file, so this only limits how many have to be read again after a power loss (manifest.h). If it fails, more are. */
#ifndef DUST_TOOLS_FILE_REPLICATION_FLUSH_H
#define DUST_TOOLS_FILE_REPLICATION_FLUSH_H

#include "tools/dust/run/files/context.h"

/* Call it often. It advances s->local.flushed_ns. */
void flush_now_and_then(struct sync *s);

#endif
