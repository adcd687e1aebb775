/* overwrites - tells whether publishing the manifest's dirty records would take stored content away. The rest of that change may be
 * in a large file, as when git replaces its objects by a pack. */
#ifndef DUST_TOOLS_FILE_REPLICATION_OVERWRITES_H
#define DUST_TOOLS_FILE_REPLICATION_OVERWRITES_H

#include "tools/dust/run/files/context.h"

/* Appending to a file takes nothing away. */
bool overwrites_stored_content(struct sync *s);

#endif
