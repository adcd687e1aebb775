/* preloading - finds the libraries that `dust run` preloads, and says whether they suit a program.
 *
 * The ordinary command is installed together with them (preloading.c). The static command has its own answers
 * (tools/dust/static/preloading.c). */
#ifndef DUST_TOOLS_RUN_PRELOADING_H
#define DUST_TOOLS_RUN_PRELOADING_H

#include <limits.h>

#define RUN_LIBRARY "libdust-run.so"
#define RETRY_LIBRARY "libdust-retry.so"
#define DATA_LIBRARY "libdust-data.so"

enum fit {
    FIT_NONE,      /* the program needs a view */
    FIT_UNCERTAIN, /* a view is safer, because the program starts others that the library may not suit */
    FIT_GOOD,
};

/* How well libdust-run.so suits the program in this file. */
enum fit preloading_fit(const char *program);

/* They return an exit code. The second may leave `path` empty, and the program then runs without that library. */
int preloading_find_run(char path[PATH_MAX]);
int preloading_find_retry(char path[PATH_MAX]);
int preloading_find_data(char path[PATH_MAX]); /* for a program with FIT_GOOD */

#endif
