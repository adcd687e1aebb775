/* local_files - the directories in which a program under `dust run` writes files that dust does not replicate. `dust doctor`
 * names them, because the next copy of the program will not find those files on its machine.
 *
 * The processes of the program, or the view for them, append to one file in the member's data directory. It has at most
 * LOCAL_FILES_MAX records, each a `struct local_directory`. Deep directories are counted with the one above them. A file that
 * may be a SQLite database has a record of its own, in which both paths are the file's. Only the reader looks into it, because
 * closing a descriptor would release the program's locks.
 *
 * Failure cases
 *   - Two processes add the same directory at once: the reader lists it once.
 *   - The file has many records: only databases are still noted, and the next `dust run` begins it again.
 *   - The file cannot be written: nothing is noted. The program's own call is not affected. */
#ifndef DUST_TOOLS_COMMON_LOCAL_FILES_H
#define DUST_TOOLS_COMMON_LOCAL_FILES_H

#include <stdbool.h>

#include "vfs/paths/run_variables.h"

#define COVERED_VARIABLE "LIBDUST_RUN_COVERED" /* the directories of --files, whose files are not noted */
#define LOCAL_FILES_MAX 32U
#define LOCAL_PATH_SIZE 256U

struct local_directory {
    char path[LOCAL_PATH_SIZE];
    char example[LOCAL_PATH_SIZE]; /* the first file that was written there */
};

struct local_files {
    struct local_directory directories[LOCAL_FILES_MAX]; /* those that still have files */
    char databases[LOCAL_FILES_MAX][LOCAL_PATH_SIZE];    /* of SQLite */
    unsigned n_directories, n_databases;
    unsigned n_live; /* of the databases. Copies come after them, as far as there is room */
};

/* Is this name for a device, a log or a temporary file? A cheap test, for a path as the program gave it. */
bool local_files_ignores_name(const char *path);

/* `path` was opened for writing with `flags`, or is the new name of a file (0). It is absolute and without symbolic links.
 * `patterns` is DUST_DB, or NULL. It takes no lock and allocates nothing, so it may run in a signal handler. */
void local_files_note(const char *member, const char *patterns, const char *path, int flags);

/* Is the path below one of the directories? Each is a line of `covered`, which may be NULL. */
bool local_files_is_covered(const char *covered, const char *path);

void local_files_list(const char *member, const char *covered, struct local_files *out);

/* Has this listed database been written since the member started, and is it more than a cache? Outside the directories of --files,
 * the name of its directory may say that it is not. */
bool local_files_is_in_use_for_data(const char *member, const char *covered, const char *database);

void local_files_reset_if_full(const char *member);

/* Was this member last started by `dust run --data`? */
bool local_files_has_data_flag(const char *first);

#endif
