/* comparison - compares an open directory with what was handed out, by paths and contents alone (README.md). It changes
 * nothing in the directory. Each function refuses with a text that has the remedy. */
#ifndef DUST_TOOLS_PAUSE_COMPARISON_H
#define DUST_TOOLS_PAUSE_COMPARISON_H

#include "tools/dust/run/pause/paused_directory.h"

/* Refuses a directory that is empty, or into which a copy was put one level too deep. It also refuses what another user has
 * put there since this time, if dust's user lacks access to it. */
int comparison_check_layout(const char *directory, bool had_files, time_t since_s, struct err *e);

/* Gives each database in the record its finding, and stages the changed ones, whole and checked. It refuses if the
 * disk has no room to commit them. */
int comparison_run(struct paused_directory *p);

#endif
