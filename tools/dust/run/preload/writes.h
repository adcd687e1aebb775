/* writes - tells tools/dust/common/local_files.h which files the program writes. Part of libdust-run. These keep errno, and may run
 * in a signal handler. */
#ifndef DUST_TOOLS_PRELOAD_WRITES_H
#define DUST_TOOLS_PRELOAD_WRITES_H

#include <stdio.h>

/* Each takes the result of the call, which may be a failure. */
void writes_opened(const char *path, int flags, int fd);
void writes_opened_stream(const char *path, const char *mode, FILE *stream);
void writes_renamed(int dirfd, const char *path, int result);

#endif
