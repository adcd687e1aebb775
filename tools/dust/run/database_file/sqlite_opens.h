/* sqlite_opens - tells SQLite's open of a database from that of a program which copies the file.
 *
 * There are two signs. SQLite passes an absolute path, and since version 3.31 O_NOFOLLOW. And in its memory the path is followed by
 * the URI parameters and the names of the journal and the WAL, unless a layer in between has copied the path. An open for reading
 * only needs both signs, because `cp -a` and restic have the first, and whoever opens the result of sqlite3_db_filename() has the
 * second. It allocates nothing. Any thread. */
#ifndef DUST_TOOLS_DATABASE_FILE_SQLITE_OPENS_H
#define DUST_TOOLS_DATABASE_FILE_SQLITE_OPENS_H

#include <fcntl.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define NOT_SQLITE_FLAGS (O_WRONLY | O_NONBLOCK | O_DIRECTORY | O_PATH | O_TRUNC | O_APPEND | O_NOCTTY)

/* For a lock on a snapshot. It takes the database's path. */
#define TAKEN_FOR_COPIER                                                                                               \
    "%s cannot be locked, because dust took the program that opened it for one that copies the file. It would miss "   \
    "later commits. Use SQLite 3.31 or later with its usual VFS, and no --trap none"

enum opener {
    OPENER_OTHER,
    OPENER_SQLITE,
    OPENER_SQLITE_BY_FLAGS, /* for reading and writing, without the names */
    OPENER_UNCERTAIN,       /* for reading only, without the names. Only SQLite goes on to take a lock */
};

/* The memory of the process that opens the file. `read` gets a range within one page. */
struct opener_memory {
    bool (*read)(const void *ctx, uint64_t address, void *out, size_t n);
    const void *ctx;
};

/* `path` is the text at `address`. */
enum opener opener_of(struct opener_memory memory, uint64_t address, const char *path, int flags);

#endif
