/* entry - describes a file, and cuts its content into chunks.
 *
 * A file is cut into blocks of BLOCK_BYTES, and the rest into smaller chunks, so that a line which is appended to a log replaces
 * only a few kilobytes. The size alone determines the cuts. */
#ifndef DUST_TOOLS_FILE_REPLICATION_ENTRY_H
#define DUST_TOOLS_FILE_REPLICATION_ENTRY_H

#include "tools/dust/run/files/block_hashes.h"
#include "tools/dust/run/files/paths.h"

/* The columns of an entry in both databases, and their parameters for sql.h. */
#define ENTRY_COLUMNS "mode, uid, gid, mtime, size, content"
#define ENTRY_TYPES "niiiib"
#define ENTRY_VALUES(e)                                                                                                \
    (e)->mode, (e)->mode_text, (e)->uid, (e)->gid, (e)->mtime_ns, (e)->size, (e)->content, (e)->content_bytes
#define ENTRY_N_COLUMNS 6

/* A chunk that has been read. */
struct chunk {
    const uint8_t *hash, *bytes;
    size_t n;
    const uint8_t *former_hash; /* of the chunk that began at the same offset and was no longer, or NULL */
    size_t n_new_in_a_row;      /* chunks just before this one that differ from the former ones */
    bool is_appended;           /* it is a whole block that lengthens a large file */
};

/* Takes the chunks of a file. */
struct chunk_sink {
    void (*take)(struct sync *s, const struct chunk *chunk);
    const struct file_entry *former; /* the file's previous content; may be NULL */
    size_t n_new_in_a_row;           /* 0 at first */
};

void file_entry_clear(struct file_entry *e);

/* From the first columns of a row, which may be NULL. */
struct file_entry file_entry_from_row(struct sync *s, sqlite3_stmt *row);

/* These set all but the size and the content. False: the file has lost that name, so its rights are not known. */
bool file_entry_set_status(struct file_entry *e, const struct location *at);
void file_entry_set_status_of_open(struct file_entry *e, const struct location *at, int fd);

/* Has the file the entry's rights in full? */
bool file_entry_has_rights(const struct file_entry *e, const struct location *at);

bool file_entry_has_same_content(const struct file_entry *a, const struct file_entry *b);
bool file_entry_is_equal(const struct file_entry *a, const struct file_entry *b);

/* Has the second regular file all whole blocks of the first, in the same places? */
bool file_entry_keeps_blocks(const struct file_entry *before, const struct file_entry *now);

size_t file_entry_n_chunks(const struct file_entry *e);
size_t chunk_length(int64_t remaining_bytes);

/* Opens a regular file for reading, and renews at->st. -1: it has gone, or there is a failure. */
int file_entry_open(struct sync *s, struct location *at);

/* Continues an entry that ends with a whole block, up to `limit` or the end of the file. `sink` may be NULL. */
void file_entry_read_on(
    struct sync *s, const struct location *at, int fd, int64_t limit, struct chunk_sink *sink, struct file_entry *e);

/* Reads whatever is there. */
struct file_entry file_entry_read(struct sync *s, struct location *at, struct chunk_sink *sink);

#endif
