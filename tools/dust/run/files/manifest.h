/* manifest - this machine's record of each file as dust last stored it or wrote it out. It is a plain SQLite file in the member's
 * data directory.
 *
 * A record has the file's entry, and a *fingerprint* of its status. A file with that fingerprint has that content, and need not be
 * read. On the holder, a record is *dirty* until the store has it.
 *
 * A fingerprint is *provisional* if the file was read soon after a change. A second write within one step of the clock keeps the
 * file's times, and so does a store into a mapped page that the kernel has not written back yet. blind_spots.h reads it again.
 *
 * Failure cases
 *   - It is lost, corrupt or behind: the files are read, and those that differ from the store are set aside.
 *   - The machine has lost power: the fingerprints of files that may not have been flushed are forgotten.
 *   - The holder was killed: so are those of its last moments, when a change need not have changed a file's time.
 *   - The store or a directory is another than before (same_disk.h): the records say nothing about it, and are deleted.
 *   - A second `dust run` on this member has the same lock: it cannot open the manifest, and waits. */
#ifndef DUST_TOOLS_FILE_REPLICATION_MANIFEST_H
#define DUST_TOOLS_FILE_REPLICATION_MANIFEST_H

#include "tools/dust/run/files/entry.h"

/* In place of a fingerprint, which is odd, or one less if it is provisional. */
#define FINGERPRINT_NONE 0       /* the file has to be read */
#define FINGERPRINT_UNVERIFIED 2 /* the same, except for the holder that has made the record (large_files.h) */

#define BOOT_ID_SIZE 40

struct file_record {
    struct file_entry entry;
    int64_t fingerprint;
    int64_t inode;
};

/* After the store. It opens the directories too: those of --files, and those that were given at an earlier start. */
bool manifest_open(struct sync *s);
void manifest_close(struct sync *s);

/* For writing a store out once. */
bool manifest_open_temporary(struct sync *s);

/* Commits the records and s->local, also after a failure elsewhere. */
void manifest_save(struct sync *s);

void manifest_add_directory(struct sync *s, struct sync_directory *d);

/* It changes when the machine starts again. Empty: it is not known. */
void manifest_read_boot_id(char out[BOOT_ID_SIZE]);

int64_t fingerprint_of(const struct stat *st);

/* For content that was read no earlier than `read_ns`. It may be provisional. The second function accepts that too. */
int64_t fingerprint_as_read(const struct stat *st, int64_t read_ns);
bool fingerprint_matches(int64_t recorded, const struct stat *st);

struct file_record manifest_get(struct sync *s, const char *key);

/* Returns a file's content if any stored path has the same, and else no entry. */
struct file_entry manifest_find_copy(struct sync *s, struct location *at);
bool manifest_has_fingerprint(struct sync *s, const struct location *at);

/* `fingerprint` is that of at->st only if the file had this content when that was taken. */
void manifest_put(
    struct sync *s, const struct location *at, const struct file_entry *e, int64_t fingerprint, bool is_dirty);
void manifest_delete(struct sync *s, const char *key);

int64_t manifest_count_below(struct sync *s, const char *key);

/* Visits the keys below this one, parents first. `visit` may change the manifest. */
void manifest_visit_below(
    struct sync *s, const char *key, void (*visit)(struct sync *s, const char *key, void *ctx), void *ctx);

#endif
