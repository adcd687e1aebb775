/* snapshotter - the thread that uploads snapshots to one target, and applies the retention. See snapshotter.c. */
#ifndef DUST_TOOLS_ARCHIVE_SNAPSHOTTER_H
#define DUST_TOOLS_ARCHIVE_SNAPSHOTTER_H

/* `destination` is a struct destination. It returns when the archiver stops. */
void *snapshotter_run(void *destination);

#endif
