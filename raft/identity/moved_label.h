/* moved_label - recognises an added database that was moved with its data directory, by something other than dust. Its
 * label then has another name than its path. It reads the file system and changes nothing. Any thread. */
#ifndef DUST_RAFT_IDENTITY_MOVED_LABEL_H
#define DUST_RAFT_IDENTITY_MOVED_LABEL_H

#include <stdbool.h>

#include "raft/identity/label.h"
#include "vfs/util/path.h"

/* Is the file below the root of its label's member, with nothing left under the label's name? A copy is not. `first`
 * gets the path of that member's first database. */
bool moved_label_find(const char *path, struct label *label, char first[PATH_SIZE]);

#endif
