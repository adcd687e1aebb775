/* backed_vfs - SQLite's "unix" VFS, with a WAL index that cannot raise SIGBUS on a full disk.
 *
 * SQLite extends the -shm file by writing one byte in every 4096, and maps it. Where blocks are smaller, that leaves holes, and
 * the first store into one needs space. Here each part gets its space when it is mapped, or fails with SQLITE_FULL. Any thread. */
#ifndef DUST_TOOLS_CHANGES_FEED_BACKED_VFS_H
#define DUST_TOOLS_CHANGES_FEED_BACKED_VFS_H

/* Registers it if need be, and returns its name. */
const char *backed_vfs(void);

#endif
