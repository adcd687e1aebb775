/* write_out - makes one path what the store says.
 *
 * Invariants
 *   - A file is replaced or deleted only if its content is what the manifest or the store has. Any other is set aside.
 *   - A file gets its name when it is whole. Only a large one that dust knows is changed in place.
 *   - No set-user-ID or set-group-ID file is made, and a file with several names keeps its owner and mode.
 *
 * Failure cases
 *   - The process dies: the next scan deletes a partial file, and sets a half-changed one aside.
 *   - A directory that is to go still has databases or excluded files: it stays. */
#ifndef DUST_TOOLS_SYNC_WRITE_OUT_H
#define DUST_TOOLS_SYNC_WRITE_OUT_H

#include <time.h>

#include "tools/sync/entry.h"

/* One pass over many paths. */
struct write_out {
    bool keeps_local;  /* a file that dust does not know stays in place */
    bool lacks_parent; /* an entry was skipped for that reason */
    time_t set_aside_s;
    unsigned n_set_aside;
};

void write_out_entry(struct sync *s, struct write_out *w, const char *key, const struct file_entry *wanted);

/* Where the files of this directory are set aside: beside the databases, or in it if that is another file system. */
const char *set_aside_path(const struct sync *s, const struct sync_directory *d, char out[FULL_PATH_SIZE]);

#endif
