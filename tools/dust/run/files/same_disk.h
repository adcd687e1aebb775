/* same_disk - tells whether a directory is the one that the manifest describes.
 *
 * Its inode number does not prove that, because the top of every ext4 has the same. If a new disk passed for the old one, the defaults
 * that an installer has put there would count as edits, and replace the stored files. */
#ifndef DUST_TOOLS_FILE_REPLICATION_SAME_DISK_H
#define DUST_TOOLS_FILE_REPLICATION_SAME_DISK_H

#include "tools/dust/run/files/context.h"

enum disk {
    DISK_NEW,
    DISK_DOUBTFUL, /* every file was replaced, by an editor or by an installer. Both versions are to be kept */
    DISK_SAME,
};

/* The manifest has the inode number of the directory `name`, which is at `path`. */
enum disk same_disk_check(struct sync *s, const char *name, const char *path);

/* Is the file or directory at `path` the very one that the manifest has for this key? */
bool same_disk_has_same_file(struct sync *s, const char *key, const char *path);

/* Does the directory with this key lack files, and have nothing left of its former content but hidden names? */
bool same_disk_is_emptied(struct sync *s, const char *key, const char *directory);

/* Remembers when the directory was created, if its file system knows. */
void same_disk_remember(struct sync *s, const char *name, const char *path);

/* When a file was created, in nanoseconds. Returns 0 if the file system does not say. */
int64_t same_disk_birth_of(int directory, const char *name);

#endif
