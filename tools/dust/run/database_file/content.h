/* content - takes a database's whole content out as a plain file, and replaces it by that of one.
 *
 * The functions return 0, or an errno value after saying why on stderr. Any thread. */
#ifndef DUST_TOOLS_DATABASE_FILE_CONTENT_H
#define DUST_TOOLS_DATABASE_FILE_CONTENT_H

#include <stdbool.h>
#include <sys/stat.h>

#include "tools/dust/common/member_file.h"
#include "tools/dust/run/database_file/rules.h"

#define CONTENT_LOCK_WAIT_MS 10000U

/* A database that is open for an operation with several steps. One thread at a time uses it.
 *
 * The write lock keeps other commits out between the steps. But it is lost without notice, for example with the leader. So the
 * last step has to compare the change counter. */
struct content {
    const struct file_rules *rules;
    const char *path;
    struct member_file member;
    bool is_locked;
    bool is_staged; /* content_commit gets a staging file, which stands for the database's own. The caller sets this */
    bool is_blank;  /* the version that was last seen has only its first page */
    bool is_empty;  /* that page stands for a file of size 0 */
    uint32_t counter; /* the change counter of that version */
};

/* It is to be closed after a failure too. */
int content_open(struct content *c, const struct file_rules *rules, const char *path);
void content_close(struct content *c);

/* Takes the write lock, if that is possible within this time. */
void content_lock(struct content *c, uint32_t wait_ms);
void content_unlock(struct content *c);

/* Brings `counter` up to date, if the member can be asked. */
void content_refresh(struct content *c);

/* Writes the newest version into an empty file, as a plain database. */
int content_copy(struct content *c, int fd);

/* Holds on to the newest version until the close, and writes a part of that. A database that has not changed since its import gets
 * the bytes that it had before. */
int content_pin(struct content *c);
int content_copy_part(struct content *c, int fd, uint64_t from, uint64_t to);

/* Writes all of the newest version so into a new file, durably, with the database's owner and mode. */
int content_export(struct content *c, const char *to);

/* Replaces the content by that of a sound file in one transaction, and releases the write lock. With -1 for the file, the database
 * becomes empty. Unless `counter` is NULL, the database must still have that change counter.
 *
 * EPERM: the program has lost its named lock. ESTALE: the counter differs. EEXIST: see late_arrivals.h. EAGAIN, without a message:
 * the file has been written to since `checked` was taken. */
int content_commit(struct content *c, int fd, const struct stat *checked, const uint32_t *counter);

/* Do two results of stat() show that the file was written to in between? */
bool content_has_changed(const struct stat *before, const struct stat *after);

/* The change counter in a plain file's header, or 0. */
uint32_t content_counter_in(int fd);

/* A copy that dust has not seen is of the member's own file, whose header marker makes it read-only. Is this such a file, which has a
 * marker but no data directory? The second function removes the marker. */
bool content_is_marked_copy(const char *path);
void content_unmark_copy(const char *path);

/* Brings the member's own file up to date. */
int content_checkpoint(const struct file_rules *rules, const char *path);

/* Is this file empty, or a database whose pages are sound (tools/dust/changes/rows/structure.h)? `why` gets the finding. */
#define CONTENT_FINDING_SIZE 256
bool content_is_sound(const char *file, char why[CONTENT_FINDING_SIZE]);

/* Says that the database at `path` was not replaced for this finding, and returns EPERM. */
int content_refuse_unsound(const char *path, const char *why);

/* Checks the file, which may be NULL, and then does what content_commit does. */
int content_replace(const struct file_rules *rules, const char *path, const char *file, const uint32_t *counter);

#endif
