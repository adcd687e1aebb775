/* archiving - the archiver of `dust serve --archive` and `dust archive`. Main thread only.
 *
 * Each function does nothing if no archive was given, and those that can fail return an exit code. */
#ifndef DUST_TOOLS_ARCHIVING_H
#define DUST_TOOLS_ARCHIVING_H

#include "tools/dust/command.h"

/* Before the member is opened: checks the flags, and arranges for --restore-if-empty. */
int archiving_prepare(const struct request *r, void (*log)(const char *line));

/* The member is open. Its absolute path must stay valid. */
int archiving_start(const char *path);

/* Uploads the last transactions, if the targets take them within a few seconds, and stops. */
void archiving_stop(void);

#endif
