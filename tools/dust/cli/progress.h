/* progress - shows on a terminal how a file grows. */
#ifndef DUST_TOOLS_DUST_PROGRESS_H
#define DUST_TOOLS_DUST_PROGRESS_H

#include <stdint.h>

/* While something long is under way: if stderr is a terminal, show how it goes on by the size of the file, and of those
 * that have to do with it. `whole`: bytes it will have, 0 if not known. A thread of its own. */
struct progress;
struct progress *progress_begin(const char *what, const char *file, int64_t whole);

/* The same, but without a terminal it logs a line every few seconds, if the work is long. */
struct progress *progress_begin_logged(const char *what, const char *file, int64_t whole);

void progress_end(struct progress *p);

/* The size of the file and of those that have to do with it. Any thread. */
int64_t progress_bytes(const char *file);

#endif
