/* set_aside - moves a file that dust did not write out of the replicated directory, where the user can still find it.
 *
 * Invariant: the file loses its name only once it has the new one, or a flushed copy has.
 *
 * Failure case: the process dies during a copy. The file is set aside again, under a later time. */
#ifndef DUST_TOOLS_FILE_REPLICATION_SET_ASIDE_H
#define DUST_TOOLS_FILE_REPLICATION_SET_ASIDE_H

#include <time.h>

#include "tools/dust/run/files/paths.h"

/* The files of one pass, which share a directory. */
struct set_aside {
    time_t time_s;
    unsigned n;
};

/* The file keeps the name in its key, even if it has PARTIAL_NAME now. This clears at->st.st_mode, or fails. */
void set_aside(struct sync *s, struct set_aside *pass, struct location *at);

/* Copies a file or a link into a directory, since no rename or link crosses a mount. Returns 0 or an errno value. */
int set_aside_copy(struct sync *s, const struct location *at, int directory, bool moves);

/* Where the files of this directory are set aside: beside the databases, or in it if that is another file system. */
const char *set_aside_path(const struct sync *s, const struct sync_directory *d, char out[FULL_PATH_SIZE]);

/* The directory above that. */
const char *set_aside_top(const struct sync *s, const struct sync_directory *d);

#endif
