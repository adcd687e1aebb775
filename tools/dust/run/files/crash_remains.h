/* crash_remains - tells dust's own copies from the user's edits after a crash, when the manifest may be behind the files, and the files
 * behind the manifest. Neither is flushed for each change.
 *
 * A file that matches neither the manifest nor the store is
 *
 *   torn       if it has nothing but bytes of the stored file, and zeros. It is deleted.
 *   outdated   if dust wrote it out shortly before the crash, or if the program wrote it before the last file that this machine stored.
 *              It is kept for a day like any replaced file, because that is judged only by its times.
 *
 * Invariant: a file that has changed since dust's last sign of life is never outdated. Nor is one that the holder could not store, or
 * one on a machine that was paused. Those are set aside. */
#ifndef DUST_TOOLS_FILE_REPLICATION_CRASH_REMAINS_H
#define DUST_TOOLS_FILE_REPLICATION_CRASH_REMAINS_H

#include "tools/dust/run/files/paths.h"

/* Before the manifest at this path is opened. It sets s->crash. */
void crash_remains_look(struct sync *s, const char *manifest);

/* In the transaction by which a member takes the store: records how far the former holder had come. */
void crash_remains_note_handover(struct sync *s);

bool crash_remains_is_outdated(struct sync *s, const struct location *at);

/* Could the crash have damaged this file? */
bool crash_remains_may_be_torn(const struct sync *s, const struct location *at);

/* `whole` names a copy of the stored file in the same directory, which may be missing. */
bool crash_remains_is_torn(const struct location *at, const char *whole);

#endif
