/* deletions - tells what the operator has deleted while dust was stopped from what is merely not there.
 *
 * A deletion stays where an edit does: on the last holder, if that has ended with a last cut (holder.c). A path counts as deleted only
 * if the manifest has it, so a file that was never written out here does not. A power cut takes the last cut back (manifest.h).
 *
 * The holder notes its stop in the manifest, with the time, and the mounts in its directories.
 *
 * Failure cases
 *   - A directory is emptied, or is another disk (same_disk.h): its files come back.
 *   - So is a volume in it, or that is no longer mounted, or newly so: the files below that path come back.
 *   - There is no note, as after an earlier release: all files come back. */
#ifndef DUST_TOOLS_FILE_REPLICATION_DELETIONS_H
#define DUST_TOOLS_FILE_REPLICATION_DELETIONS_H

#include "tools/dust/run/files/follow.h"

/* After the last cut. */
void deletions_note_stop(struct sync *s);

/* For a directory whose edits stay. Returns whether its deletions do. If so, it has restored the volumes that are missing in it. */
bool deletions_settle(struct sync *s, const struct sync_directory *d, struct follow *f);

#endif
