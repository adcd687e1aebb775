/* container_layer - finds a member whose directory is in a container's own layer, which is deleted with the container.
 * It keeps no state. Any thread. */
#ifndef DUST_TOOLS_COMMON_CONTAINER_LAYER_H
#define DUST_TOOLS_COMMON_CONTAINER_LAYER_H

#include <stdbool.h>

#include "tools/dust/common/member_path.h"

/* Each takes the directory. */
#define LAYER_PROBLEM "%s is in the container's own file system, so its data is lost when the container is recreated"
#define LAYER_REMEDY "Mount a volume at %s"

/* Is the database, which need not exist, on an overlayfs that is the root file system? Not below /tmp or /var/tmp, where
 * nobody expects it to last. `directory` gets its directory. */
bool container_layer_has(const char *database, char directory[REAL_PATH_SIZE]);

/* Logs a warning if so, and if this is process 1 or its child. Otherwise the container is probably one for tests. */
void container_layer_warn(const char *database, void (*log)(const char *line));

#endif
