/* blind_spots - looks now and then for the changes that the kernel does not report to the holder, and marks them for a cut.
 *
 * They are writes through a name that is not watched, stores into a mapping, a new mount below a directory, and whatever makes a
 * skipped path readable from outside. No commit waits for these looks.
 *
 * The *comparison* goes through the manifest again and again, in short slices. A file whose fingerprint differs is verified between
 * cuts (large_files.h). So is one whose fingerprint is provisional (manifest.h), but at a limited rate. Only a difference is stored. */
#ifndef DUST_TOOLS_FILE_REPLICATION_BLIND_SPOTS_H
#define DUST_TOOLS_FILE_REPLICATION_BLIND_SPOTS_H

#include "tools/dust/run/files/capture.h"

struct blind_spots {
    int mounts;           /* the kernel's list, which signals a change */
    uint64_t mounts_hash; /* of those below the directories */
    uint64_t next_mounts_ms, next_mappings_ms, next_retry_ms;
    char cursor[KEY_SIZE]; /* the last key that was compared; empty between two comparisons */
    bool is_last;          /* the comparison after the program's end has begun */
    uint64_t compared_ms, next_slice_us, next_reread_ms;
};

/* Before the directories are listed. */
void blind_spots_open(struct sync *s, struct blind_spots *b);
void blind_spots_close(struct blind_spots *b);

/* Call it often, between cuts. `is_last`: the program has ended. */
void blind_spots_look(struct sync *s, struct blind_spots *b, struct capture *c, bool is_last);

#endif
