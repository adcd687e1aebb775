/* preload_path - find libdust-run.so for `dust run`. */
#ifndef DUST_TOOLS_PRELOAD_PATH_H
#define DUST_TOOLS_PRELOAD_PATH_H

#include <limits.h>

/* Writes the name to put into LD_PRELOAD to `out`, and extends LD_LIBRARY_PATH if that name needs it. Returns EXIT_OK,
 * or prints an error and returns its exit code. */
int preload_path_prepare(char out[PATH_MAX]);

#endif
