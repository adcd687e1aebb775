/* preload_path - puts one of dust's libraries into LD_PRELOAD, for `dust run`. */
#ifndef DUST_TOOL_PRELOAD_PATH_H
#define DUST_TOOL_PRELOAD_PATH_H

/* It may extend LD_LIBRARY_PATH too. Returns an exit code, and has printed the error if that is not EXIT_OK. */
int preload_path_add(const char *library);

#endif
