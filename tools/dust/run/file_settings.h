/* file_settings - turns --files and its flags into the settings of tools/dust/run/files/. */
#ifndef DUST_TOOLS_RUN_FILE_SETTINGS_H
#define DUST_TOOLS_RUN_FILE_SETTINGS_H

#include "tools/dust/run/launch_plan.h"

/* Sets plan->files, if there is a lock. The process must have one thread. Returns an exit code. */
int file_settings_make(struct launch_plan *plan);

/* Puts them into the environment, as the first function does. It is for a caller that has changed them. */
int file_settings_export(const struct launch_plan *plan);

#endif
