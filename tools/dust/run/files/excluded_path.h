/* excluded_path - tells another process what --files-exclude leaves out on this machine, from the member's start records. */
#ifndef DUST_TOOLS_FILE_REPLICATION_EXCLUDED_PATH_H
#define DUST_TOOLS_FILE_REPLICATION_EXCLUDED_PATH_H

#include <stdbool.h>

/* Does a `dust run` that is running exclude this absolute path? `first` is the member's first database. One thread. */
bool excluded_path_is(const char *first, const char *path);

#endif
