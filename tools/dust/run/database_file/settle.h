/* settle - brings the files that a program has written (pending.h) into the cluster, or discards them.
 *
 * Whoever first notices that a file is ready settles it: the close itself, the next use of a database, the host's tick, or the end of
 * the program. For a staging file with a watcher (staging.h), that only means telling the watcher.
 *
 * Failure cases
 *   - There is no majority at a close that dust sees: the close fails, and the file is discarded.
 *   - There is none at a close that dust does not see: the file is kept and tried again. Databases cannot be opened meanwhile.
 *   - The file is not sound, or the lock is lost: it is discarded. Under a new name, an unsound one stays a plain file.
 *   - The writer or the machine dies: the file is settled later, if the database still has the note's counter.
 *   - A partial file gets no further piece: it is discarded at the end of its program, or after an hour.
 *   - A file under a new name is opened while another process writes it: the open waits, and fails if the file stays incomplete.
 *
 * Results are 0 or an errno value. Any thread and any process. */
#ifndef DUST_TOOLS_DATABASE_FILE_SETTLE_H
#define DUST_TOOLS_DATABASE_FILE_SETTLE_H

#include "tools/dust/run/database_file/pending.h"
#include "tools/dust/run/database_file/rules.h"

/* The program has closed a descriptor of this file, which is a staging file or one that was written in place. */
int settle_closed_file(const struct file_rules *rules, const char *file);

/* Settles the files without a watcher that are ready, for the member with this first database. Fails only if a database still waits
 * for its new content. */
int settle_unwatched(const struct file_rules *rules, const char *first);

/* The same for all files, before PENDING_POLL, PENDING_USE or PENDING_RELEASE happens to the file or directory at this path. */
int settle_before(const struct file_rules *rules, enum pending_event event, const char *path);

/* The same at the end of the program. */
void settle_at_exit(const struct file_rules *rules);

/* The member that has the note for a file that is written in place, or NULL. */
const char *settle_member_for(const struct file_rules *rules, const char *path);

/* Keeps the functions above from running. Returns a descriptor, or -1. */
int settle_lock(const char *first, bool may_create);
void settle_unlock(const char *first, int fd);

#endif
