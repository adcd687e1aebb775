/* plain_notes - what a database would have in its header as a plain file, but cannot keep in the pages of the log: its journal mode,
 * and the exact bytes with which it was imported.
 *
 * The notes are small files in the database's state directory. The view notes the journal mode for any database. All else is noted
 * only with --data, where the holder passes the notes on (tools/dust/run/files/database_status.h).
 *
 * Nothing is flushed or locked. Without its note, a database is in WAL mode, and is read with the header of its version. Any thread. */
#ifndef DUST_VFS_UTIL_PLAIN_NOTES_H
#define DUST_VFS_UTIL_PLAIN_NOTES_H

#include <stdbool.h>
#include <stdint.h>

#define NOTED_HEADER_BYTES 100

struct original_header {
    uint8_t counter[4]; /* the change counter of the first version, as its header has it */
    uint8_t bytes[NOTED_HEADER_BYTES];
};

bool plain_notes_is_rollback_mode(const char *path);
void plain_notes_set_rollback_mode(const char *path, bool is_rollback);

bool plain_notes_read_header(const char *path, struct original_header *out);
void plain_notes_write_header(const char *path, const struct original_header *original);

/* If this is the header of a database that has not changed since its import, it undoes what the import did, and returns true. */
bool plain_notes_restore_header(const char *path, uint8_t header[NOTED_HEADER_BYTES]);

#endif
