/* room - estimates the disk space that a collection needs on this machine (README.md). */
#ifndef DUST_TOOLS_PAUSE_ROOM_H
#define DUST_TOOLS_PAUSE_ROOM_H

#include "tools/dust/run/pause/paused_directory.h"

/* After the comparison: refuses if the disk lacks room for its findings, and for the other files that were written since this time. With 0 for
 * the time, those do not count. */
int room_check(struct paused_directory *p, time_t since_s);

#endif
