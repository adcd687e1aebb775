/* plain_files - the list in which `dust run` tells the doctor of plain SQLite files under its patterns (tools/run/plain_watch.h).
 *
 * It is a file in the member's data directory. Each entry is a path and a command, both ending in a NUL. A writer makes a new file, so
 * two never mix their lists. The reader skips an entry that is cut short, or whose file has been imported or deleted since.
 * `first` is the member's first database. Any thread and any process. */
#ifndef DUST_TOOLS_COMMON_PLAIN_FILES_H
#define DUST_TOOLS_COMMON_PLAIN_FILES_H

#include <stdbool.h>

#define PLAIN_FILES_MAX 10U
#define PLAIN_FILE_PROBLEM "%s matches --db, but is a plain SQLite file that is not replicated"
#define PLAIN_FILE_CAUSE                                                                                               \
    "A program has written it without dust. Stop that program, and from now on start it under `dust run "              \
    "--builtin-sqlite`"

struct plain_file {
    const char *path;
    char *command; /* for a shell; it replicates the file */
};

/* Does the file exist, without being a member's? */
bool plain_files_is_plain(const char *path);

/* The words that lead up to the file's command. */
const char *plain_files_remedy(const char *path);

/* Replaces the list. It writes nothing if that is the same. */
void plain_files_write(const char *first, const struct plain_file *list, unsigned n);

void plain_files_visit(const char *first, void (*visit)(void *ctx, struct plain_file file), void *ctx);

#endif
