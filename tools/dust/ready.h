/* ready - asks a member's host process whether the member can serve.
 *
 * It only connects to the socket in the data directory. It opens no file and takes no lock, so it cannot start the
 * member, take it over or delay a checkpoint. No state; any thread. */
#ifndef DUST_TOOLS_READY_H
#define DUST_TOOLS_READY_H

#include <stdbool.h>

#define READY_TEXT_MAX 1024

/* Is the member of this database running and caught up, and does it have a leader? If not, `why` says what is missing.
 * Returns within `timeout_ms`. */
bool ready_probe(const char *path, int timeout_ms, char why[READY_TEXT_MAX]);

#endif
