/* archiving - the archiver of `dust serve --archive` and `dust archive`. Main thread only.
 *
 * Each function does nothing if no archive was given. */
#ifndef DUST_TOOLS_ARCHIVING_H
#define DUST_TOOLS_ARCHIVING_H

#include "tools/dust/command.h"

/* Before the member is opened: checks the flags, and arranges for --restore-if-empty. Returns an exit code. */
int archiving_prepare(const struct request *r, void (*log)(const char *line));

/* Call it about once a second while the member is open. It starts the archiver if that is not running yet, and logs why
 * it cannot. The member's absolute path must stay valid. */
void archiving_tick(const char *path);

/* Uploads the last transactions, if the targets take them within a few seconds, and stops. */
void archiving_stop(void);

#endif
