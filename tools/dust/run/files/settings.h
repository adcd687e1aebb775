/* settings - the directories and exclusions of --files, in a form that is the same on every machine.
 *
 * A directory's *name* is its path relative to the directory of the member. A file's *key* is a hash of that name,
 * a slash, and its path below the directory. An exclusion is a pattern for keys. Results are dust's codes. */
#ifndef DUST_TOOLS_FILE_REPLICATION_SETTINGS_H
#define DUST_TOOLS_FILE_REPLICATION_SETTINGS_H

#include <limits.h>
#include <stdbool.h>
#include <stdint.h>

#include "vfs/util/err.h"
#include "vfs/util/path.h"

#define SYNC_DIRECTORIES_MAX 16U
#define SYNC_LOCAL_PATHS_MAX 16U
#define SYNC_FILE_MAX ((int64_t)32 << 30)
#define SYNC_NO_MAX_BYTES UINT64_MAX
#define SYNC_LIST_SIZE 8192U
#define ROOT_KEY_LENGTH 8
#define KEY_SIZE PATH_MAX

/* With --data, the exclusions have this line, which matches no key. So the members agree on it as they do on the others. */
#define DATA_MODE_LINE "--data"

/* Set by `dust setup` for the run that stores the files while the former service still changes them. */
#define AHEAD_VARIABLE "LIBDUST_RUN_AHEAD"

struct sync_settings {
    char first[PATH_SIZE]; /* the member's first database, without symbolic links */
    char base[PATH_SIZE];  /* the directory of the member */
    char shown[256];       /* the member as a word for a command */
    const char *lock;
    const char *patterns; /* of --db, or NULL */
    uint64_t max_bytes;   /* a larger file is not waited for, unless it has been stored or flushed */
    bool is_ahead;        /* each file is read once, and may be stored torn. The next holder compares them all */
    bool has_archive;

    /* Sorted, with a line break after each. Both are empty without --files. */
    char names[SYNC_LIST_SIZE], exclusions[SYNC_LIST_SIZE];
    char paths[SYNC_LIST_SIZE]; /* of the directories on this machine, in the same form */

    /* dust's own, such as the key file and an archive. They are skipped. */
    char *local_paths[SYNC_LOCAL_PATHS_MAX];
    unsigned n_local_paths;
};

/* Call them in this order, after `base` is set. They create nothing. */
int sync_settings_add_data_directory(struct sync_settings *settings, const char *path, struct err *e);
int sync_settings_add_directory(struct sync_settings *settings, const char *given, struct err *e);
int sync_settings_add_exclusion(struct sync_settings *settings, const char *given, struct err *e);
void sync_settings_add_local_path(struct sync_settings *settings, const char *given);

/* Root must not be led to read or replace files by a link that the program's user has made. */
int sync_check_links(const char *path, struct err *e);

const char *sync_store_path(const struct sync_settings *settings, char out[PATH_MAX]);

/* Where a directory of this name is on this machine, without symbolic links. */
void sync_directory_path(const struct sync_settings *settings, const char *name, char out[PATH_MAX]);
void sync_directory_key(const char *name, char out[ROOT_KEY_LENGTH + 1]);

/* The key of an absolute path, if that is in one of the directories with these names. */
bool sync_key_of(const struct sync_settings *settings, const char *names, const char *path, char out[KEY_SIZE]);

/* Makes a path from a flag absolute, and resolves the links in as much of it as exists. The root directory becomes an empty text. */
bool sync_resolve_path(const char *given, char out[PATH_MAX]);

/* Copies the first line of *list, and moves on. False at the end. */
bool list_next(const char **list, char out[PATH_MAX]);
bool list_has(const char *list, const char *item);

/* Returns what follows `directory` in `path`, which is empty or begins with a slash; or NULL. */
const char *path_below(const char *directory, const char *path);

#endif
