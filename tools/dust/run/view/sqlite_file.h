/* sqlite_file - the places in SQLite's files that the view and libdust-retry know: https://www.sqlite.org/fileformat2.html
 * and https://www.sqlite.org/walformat.html. */
#ifndef DUST_TOOLS_VIEW_SQLITE_FILE_H
#define DUST_TOOLS_VIEW_SQLITE_FILE_H

#include <fcntl.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define PAGE_SIZE_MAX 65536u
#define HEADER_BYTES 100U
#define WAL_HEADER_BYTES 32U
#define WAL_FRAME_HEADER_BYTES 24U

/* Fields of the database header. */
enum { AT_WRITE_VERSION = 18, AT_READ_VERSION = 19, AT_COUNTER = 24, AT_PAGES = 28, AT_FREE = 32, AT_VALID_FOR = 92 };

/* The bytes that are locked in the database file. */
#define LOCK_BYTE_PENDING 0x40000000
#define LOCK_BYTE_RESERVED (LOCK_BYTE_PENDING + 1)
#define LOCK_BYTE_SHARED (LOCK_BYTE_PENDING + 2)
#define LOCK_BYTES_SHARED 510

/* The first byte after SQLite's locks. The view locks it on each descriptor that it gives out, to see that the database is open. */
#define LOCK_BYTE_LENT (LOCK_BYTE_SHARED + LOCK_BYTES_SHARED)

/* Turns a lock of the program's into one of an open file description. SQLite unlocks the whole file, which must leave that byte out. */
static inline struct flock lock_for_description(struct flock lock)
{
    lock.l_pid = 0;
    if (lock.l_len == 0 && lock.l_start < LOCK_BYTE_LENT) {
        lock.l_len = LOCK_BYTE_LENT - lock.l_start;
    }
    return lock;
}

/* And in the WAL index. */
enum {
    WAL_LOCK_WRITE = 120,
    WAL_LOCK_CHECKPOINT,
    WAL_LOCK_RECOVER,
    WAL_LOCK_READ_0, /* of the readers that use only the database file */
    WAL_LOCK_READ_1,
    WAL_LOCK_IN_USE = 128,
};

static inline bool lock_covers(const struct flock *lock, off_t byte)
{
    return lock->l_start <= byte && (lock->l_len == 0 || byte < lock->l_start + lock->l_len);
}

/* Is it one of the two locks on the database file with which SQLite begins to read? */
static inline bool lock_begins_read(const struct flock *lock)
{
    return lock->l_type == F_RDLCK && (lock->l_start == LOCK_BYTE_PENDING || lock->l_start == LOCK_BYTE_SHARED);
}

/* Is this call on the WAL index about nothing but the marks of readers? */
static inline bool lock_is_on_read_marks(const struct flock *lock)
{
    return lock->l_start >= WAL_LOCK_READ_0 && lock->l_start < WAL_LOCK_IN_USE;
}

/* Does the page of a frame begin at this offset in a WAL? */
static inline bool wal_is_at_page(uint32_t page_size, uint64_t offset)
{
    uint64_t first = WAL_HEADER_BYTES + WAL_FRAME_HEADER_BYTES;

    return offset >= first && (offset - first) % (WAL_FRAME_HEADER_BYTES + page_size) == 0;
}

/* Are these n bytes at this offset exactly the header of a frame? */
static inline bool wal_is_frame_header(uint32_t page_size, size_t n, uint64_t offset)
{
    return n == WAL_FRAME_HEADER_BYTES && wal_is_at_page(page_size, offset + n);
}

/* Would a write at this offset leave a gap in a WAL of this size? SQLite leaves none, but for the header of a page that it
 * writes first. */
static inline bool wal_leaves_gap(uint32_t page_size, uint64_t offset, uint64_t size)
{
    return offset > size + (wal_is_at_page(page_size, offset) ? WAL_FRAME_HEADER_BYTES : 0);
}

#endif
