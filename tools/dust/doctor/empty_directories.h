/* empty_directories - names a replicated directory that dust had to create and that stays empty, because its path may be misspelled.
 * The member's state directory lists those that dust has created. Main thread only. */
#ifndef DUST_TOOLS_DUST_EMPTY_DIRECTORIES_H
#define DUST_TOOLS_DUST_EMPTY_DIRECTORIES_H

#include "tools/dust/doctor/findings/finding_list.h"

/* Before anything is created. `paths` has a line for each replicated directory. */
void empty_directories_note_missing(const char *paths);

/* Once the program has run for a moment: keeps the list up to date, and logs those that are empty. */
void empty_directories_report(const char *first, const char *paths);

/* Any thread. */
void empty_directories_findings(const char *first, struct findings *out);

#endif
