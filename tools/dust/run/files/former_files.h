/* former_files - keeps the files that the program deletes or replaces (tools/dust/common/former_content.h).
 *
 * A waiting member gives its own copy another name. The holder's has gone by then, so if no other member is there to do that, it lists
 * the stored entry in its manifest, and writes it out between cuts.
 *
 * Invariants
 *   - The holder collects no garbage while an entry is listed.
 *   - A file gets its name when it is whole.
 *
 * Failure cases
 *   - The file cannot be kept, or its chunks have gone: it is lost, and replication goes on.
 *   - The holder stops: its next term goes on with the list, as far as the manifest was saved. */
#ifndef DUST_TOOLS_FILE_REPLICATION_FORMER_FILES_H
#define DUST_TOOLS_FILE_REPLICATION_FORMER_FILES_H

#include "tools/dust/run/files/entry.h"

/* Call this before `present` becomes `wanted`. A file that is to go is moved, and any other is linked. It renews at->st. */
void former_files_keep(
    struct sync *s, struct location *at, const struct file_entry *present, const struct file_entry *wanted);

/* For the holder, before it stores `wanted`. */
void former_files_list(struct sync *s, const char *key, const struct file_entry *wanted);

/* Writes listed files out for about this long. Returns whether any is left. */
bool former_files_write(struct sync *s, unsigned ms);
void former_files_stop(struct sync *s);

/* Now and then, records the size of the data. */
void former_files_measure(struct sync *s);

#endif
