/* paths - finds the file of a key (settings.h), and tells which files are not replicated.
 *
 * Keys come from a table that the program's user can write, and that user can change the directories at any time. So each part of a
 * key is checked, and opened without following a link. */
#ifndef DUST_TOOLS_FILE_REPLICATION_PATHS_H
#define DUST_TOOLS_FILE_REPLICATION_PATHS_H

#include "tools/dust/run/files/context.h"
#include "vfs/paths/database_parts.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/file_rights.h"

#define MOUNTS "/proc/self/mounts"
#define LOST_AND_FOUND "lost+found"
#define FULL_PATH_SIZE (2 * PATH_MAX)

/* A name in an open directory. For one of the directories of --files, the name is ".". */
struct location {
    const char *key, *name;
    int parent;
    struct stat st; /* st_mode is 0 if there is no such file */
};

#define LOCATION_PATH_SIZE (sizeof "/proc/self/fd/-2147483648/" + NAME_MAX)

/* A path for the calls that take no directory's descriptor. It is valid while at->parent is open. */
const char *paths_of_location(const struct location *at, char out[LOCATION_PATH_SIZE]);

void paths_read_rights(const struct location *at, struct file_rights *out);

/* Adds a directory at `path`, and creates it if it is missing. NULL: that has failed. */
struct sync_directory *paths_open_directory(struct sync *s, const char *name, const char *path);
void paths_close_directories(struct sync *s);

/* Fails with DUST_MOVED if a path no longer leads to the directory that was opened. */
bool paths_are_in_place(struct sync *s);

/* NULL: the key is malformed, or in none of this machine's directories. */
struct sync_directory *paths_directory_of(struct sync *s, const char *key);

const char *paths_full(struct sync *s, const char *key, char out[FULL_PATH_SIZE]);

/* The reverse, for an absolute path without links. False: it is in none of the directories. */
bool paths_key_of(const struct sync *s, const char *path, char out[KEY_SIZE]);

/* Is one of the directories on this device? */
bool paths_have_device(const struct sync *s, dev_t device);

/* Fails with errno, as a PATH_FAILURE if that says nothing about the machine. Returns false. */
bool paths_fail(struct sync *s, const char *action, const char *key);

/* Is it excluded, here or by the holder? It makes no system call. */
bool paths_is_excluded(const struct sync *s, const char *key);

/* The key of one of database_parts. */
const char *database_part_key(const char *database, size_t part, char out[KEY_SIZE]);

/* Has the manifest a record of it, which is not that of a deletion? */
bool paths_is_recorded(struct sync *s, const char *key);

/* Is it a database that dust replicates or is about to import, or one of dust's own files? */
bool paths_is_dusts(struct sync *s, const char *key);

/* The same, or is it a directory with one of those somewhere below it? */
bool paths_holds_dusts(struct sync *s, const char *key);

/* For a path that paths_is_dusts: is it the program's all the same, and only named like one of dust's? */
bool paths_has_reserved_name(const struct location *at);

/* False: a directory on the way is missing, or there is a failure. Otherwise the caller closes `parent`. */
bool paths_locate(struct sync *s, const char *key, struct location *out);

/* Renews `st`. */
bool paths_look(struct sync *s, struct location *at);

/* Fails unless what is in the directory with this key and this status can be replicated. */
bool paths_may_enter(struct sync *s, const char *key, const struct stat *st);

/* Visits what is below a directory, except what is excluded. `visit` returns whether to enter a directory. A path on which it fails is
 * skipped (skipped.h). */
typedef bool (*location_fn)(struct sync *s, struct location *at, void *ctx);
void paths_walk(struct sync *s, const struct location *directory, location_fn visit, void *ctx);

/* The same for one of the directories of --files, which is visited first. */
void paths_walk_root(struct sync *s, const struct sync_directory *d, location_fn visit, void *ctx);

static inline bool is_replicated_type(int64_t mode)
{
    return S_ISREG(mode) || S_ISDIR(mode) || S_ISLNK(mode);
}

/* Does one of the list's exclusions match the key? */
bool paths_match_any(const char *list, const char *key);

/* Visits the mount points in the directories, unless they are excluded. False: the kernel's list cannot be read. */
bool paths_visit_mounts(struct sync *s, void (*visit)(struct sync *s, const char *key, void *ctx), void *ctx);

#endif
