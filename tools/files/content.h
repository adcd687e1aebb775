/* content - takes a database's whole content out as a plain file, and replaces it by that of one.
 *
 * The functions return 0, or an errno value after saying why on stderr. Any thread. */
#ifndef DUST_TOOLS_FILES_CONTENT_H
#define DUST_TOOLS_FILES_CONTENT_H

#include <stdbool.h>

#include "tools/files/rules.h"
#include "vfs/format/vid.h"

/* Writes the newest version into an empty file, as a plain database. *version is that one, or an earlier one. */
int content_copy(const struct file_rules *rules, const char *path, int fd, struct vid *version);

/* The same into a new file, durably, with the database's owner and mode. */
int content_export(const struct file_rules *rules, const char *path, const char *to);

/* A static program's copy is of the member's own file, whose header marker makes it read-only. Is this such a file, which has a
 * marker but no data directory? The second function removes the marker. */
bool content_is_marked_copy(const char *path);
void content_unmark_copy(const char *path);

/* Brings the member's own file up to date. */
int content_checkpoint(const struct file_rules *rules, const char *path);

int content_counter(const struct file_rules *rules, const char *path, uint32_t *counter);

/* Is this file empty, or a database that passes SQLite's integrity check? `why` gets the finding. */
#define CONTENT_FINDING_SIZE 256
bool content_is_sound(const char *file, char why[CONTENT_FINDING_SIZE]);

/* Replaces the content in one transaction. Without a file, the database becomes empty. Unless `counter` is NULL, the database must
 * still have that change counter. EPERM: the file is not sound, or the lock is lost. ESTALE: the counter differs. */
int content_replace(const struct file_rules *rules, const char *path, const char *file, const uint32_t *counter);

#endif
