/* unused - marks a member's file that `dust run` has created for a cluster without data.
 *
 * Many programs create their tables only if the database file is missing. So a marked file is hidden from the program,
 * until that opens or creates it, or data arrives from another member. The mark is an empty file in the data directory.
 *
 * These make system calls directly, so libdust-run can use them inside the functions that it interposes. Any thread. */
#ifndef DUST_TOOLS_COMMON_UNUSED_H
#define DUST_TOOLS_COMMON_UNUSED_H

#include <stdbool.h>

#define UNUSED_VARIABLE "LIBDUST_RUN_UNUSED" /* the path that libdust-run hides while it is marked */

void unused_mark(const char *path);
void unused_unmark(const char *path);
bool unused_is_marked(const char *path);

#endif
