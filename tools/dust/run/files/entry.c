#include "tools/dust/run/files/entry.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/run/database_file/flush_request.h"
#include "tools/dust/run/files/stored_rights.h"
#include "vfs/util/fd.h"

void file_entry_clear(struct file_entry *e)
{
    free(e->mode_text);
    free(e->content);
    *e = (struct file_entry){.mode = 0};
}

/* Adds bytes to the entry's content. A NUL follows the content, for a link's target. */
static void append(struct sync *s, struct file_entry *e, const void *bytes, size_t n)
{
    uint8_t *longer = realloc(e->content, e->content_bytes + n + 1);

    if (longer == NULL) {
        err_set(sync_error(s), DUST_NOMEM, "out of memory");
        return;
    }
    e->content = longer;
    memcpy(longer + e->content_bytes, n != 0 ? bytes : "", n);
    e->content_bytes += n;
    longer[e->content_bytes] = '\0';
}

/* Builds an entry from a row that begins with ENTRY_COLUMNS, with its own copy of the content. A missing row or a
 * tombstone gives an entry with the mode 0. */
struct file_entry file_entry_from_row(struct sync *s, sqlite3_stmt *row)
{
    struct file_entry e = {.mode = 0};
    const void *content;

    if (row == NULL || !is_replicated_type(sqlite3_column_int64(row, 0))) {
        return e;
    }
    stored_rights_from_row(row, &e);
    e.mtime_ns = sqlite3_column_int64(row, 3);
    e.size = sqlite3_column_int64(row, 4);
    content = sqlite3_column_blob(row, 5);
    append(s, &e, content, (size_t)sqlite3_column_bytes(row, 5));
    return e;
}

static void set_status(struct file_entry *e, const struct stat *st, const struct file_rights *rights)
{
    stored_rights_encode(rights, false, e);
    e->mtime_ns = S_ISREG(st->st_mode) ? nanoseconds_of(st->st_mtim) : 0;
}

bool file_entry_set_status(struct file_entry *e, const struct location *at)
{
    struct file_rights rights;
    struct stat now;

    paths_read_rights(at, &rights);
    set_status(e, &at->st, &rights);

    /* A name that has gone since it was examined looks like a list that admits only the owner. */
    return e->mode == at->st.st_mode ||
           (fstatat(at->parent, at->name, &now, AT_SYMLINK_NOFOLLOW) == 0 && now.st_ino == at->st.st_ino);
}

void file_entry_set_status_of_open(struct file_entry *e, const struct location *at, int fd)
{
    struct file_rights rights;

    if (S_ISREG(at->st.st_mode) && acl_is_absent(fd)) {
        rights = (struct file_rights){.uid = at->st.st_uid, .gid = at->st.st_gid, .mode = at->st.st_mode};
        acl_from_mode(at->st.st_mode, &rights.access);
    } else {
        file_rights_read(FD_LINK(fd), &at->st, &rights);
    }
    set_status(e, &at->st, &rights);
}

bool file_entry_has_rights(const struct file_entry *e, const struct location *at)
{
    char path[LOCATION_PATH_SIZE];
    struct file_rights rights;

    /* A link has no permissions, so its group means nothing. */
    if (S_ISLNK(at->st.st_mode)) {
        return geteuid() != 0 || (at->st.st_uid == e->uid && at->st.st_gid == e->gid);
    }
    stored_rights_decode(e, &rights);
    return file_rights_are_set(paths_of_location(at, path), &at->st, &rights);
}

bool file_entry_has_same_content(const struct file_entry *a, const struct file_entry *b)
{
    if ((a->mode & S_IFMT) != (b->mode & S_IFMT) || a->size != b->size || a->content_bytes != b->content_bytes) {
        return false;
    }
    return a->content_bytes == 0 || memcmp(a->content, b->content, a->content_bytes) == 0;
}

bool file_entry_is_equal(const struct file_entry *a, const struct file_entry *b)
{
    return stored_rights_are_equal(a, b) && a->mtime_ns == b->mtime_ns && file_entry_has_same_content(a, b);
}

bool file_entry_keeps_blocks(const struct file_entry *before, const struct file_entry *now)
{
    size_t n = (size_t)(before->size / BLOCK_BYTES) * HASH_BYTES;

    if (!S_ISREG(before->mode) || !S_ISREG(now->mode) || n > before->content_bytes || n > now->content_bytes) {
        return false;
    }
    return n == 0 || memcmp(before->content, now->content, n) == 0;
}

size_t file_entry_n_chunks(const struct file_entry *e)
{
    return S_ISREG(e->mode) ? e->content_bytes / HASH_BYTES : 0;
}

size_t chunk_length(int64_t remaining_bytes)
{
    for (int64_t length = BLOCK_BYTES; length >= SMALLEST_CUT; length /= 4) {
        if (remaining_bytes >= length) {
            return (size_t)length;
        }
    }
    return remaining_bytes > 0 ? (size_t)remaining_bytes : 0;
}

int file_entry_open(struct sync *s, struct location *at)
{
    /* The name may have been replaced since it was examined: by a link, a socket, or a FIFO whose open would block. */
    int fd = openat(at->parent, at->name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);

    if (fd < 0 && errno != ENOENT && errno != ELOOP && errno != ENXIO) {
        paths_fail(s, "read", at->key);
    }
    if (fd >= 0 && (fstat(fd, &at->st) != 0 || !S_ISREG(at->st.st_mode))) {
        close(fd);
        return -1;
    }
    return fd;
}

static size_t read_block(struct sync *s, const char *key, int fd, int64_t offset, int64_t limit)
{
    size_t wanted = limit - offset < BLOCK_BYTES ? (size_t)(limit - offset) : BLOCK_BYTES, done = 0;
    ssize_t n = 0;

    while (done < wanted && (n = pread(fd, s->block + done, wanted - done, offset + (off_t)done)) > 0) {
        done += (size_t)n;
    }
    if (n < 0) {
        paths_fail(s, "read", key);
    }
    return done;
}

/* Hashes a part of s->block. All but the smallest chunks go through the cache of block_hashes.h. */
static void hash_chunk(struct sync *s, const struct stat *st, size_t start, size_t length, uint8_t out[HASH_BYTES])
{
    if (length < SMALLEST_CUT) {
        chunk_hash(out, s->block + start, length);
    } else if (block_hashes_get(s, st->st_ino, s->block + start, length, out) && length == BLOCK_BYTES) {
        s->reread_bytes += BLOCK_BYTES;
    }
}

static bool report_progress(struct sync *s, const struct location *at, int64_t done_bytes)
{
    s->progress = (struct sync_progress){at->key, done_bytes, at->st.st_size};
    sync_keep_alive(s);
    s->progress.key = NULL;
    return sync_ok(s);
}

/* Returns where the hole at this offset ends. LMDB's file may be a hole of many gigabytes with little data. Any other file is not
 * asked, because some file systems have reported fresh data as a hole. */
static int64_t end_of_hole(const struct stat *st, int fd, int64_t offset)
{
    bool is_mostly_holes = st->st_size >= LARGE_FILE_BYTES && st->st_blocks * S_BLKSIZE < st->st_size / 2;
    off_t data = is_mostly_holes ? lseek(fd, offset, SEEK_DATA) : offset;

    if (data < 0) {
        return errno == ENXIO ? st->st_size : offset;
    }
    return data;
}

/* Continues the entry with the whole blocks of a hole, up to `end`. */
static void append_zeros(struct sync *s, int64_t end, struct chunk_sink *sink, struct file_entry *e)
{
    const uint8_t *hash;

    if (end - e->size < BLOCK_BYTES) {
        return;
    }
    hash = block_hashes_of_zeros(s);
    memset(s->block, 0, BLOCK_BYTES);

    /* All these blocks are the same chunk, so it is handed over only once. */
    if (sink != NULL) {
        sink->take(s, &(struct chunk){.hash = hash, .bytes = s->block, .n = BLOCK_BYTES});
    }
    for (; end - e->size >= BLOCK_BYTES; e->size += BLOCK_BYTES) {
        append(s, e, hash, HASH_BYTES);
    }
}

/* Returns the hash of the entry's chunk that begins at this offset and has at most `n` bytes, or NULL. */
static const uint8_t *find_chunk(const struct file_entry *e, int64_t offset, size_t n)
{
    size_t i = (size_t)(offset / BLOCK_BYTES);
    int64_t start = offset - offset % BLOCK_BYTES;

    if (e == NULL || offset >= e->size) {
        return NULL;
    }
    for (; start < offset; i++) {
        start += (int64_t)chunk_length(e->size - start);
    }
    if (start != offset || i >= file_entry_n_chunks(e) || chunk_length(e->size - start) > n) {
        return NULL;
    }
    return e->content + i * HASH_BYTES;
}

/* Gives a chunk to the sink, together with what the file had at its offset before. */
static void hand_over(struct sync *s, struct chunk_sink *sink, int64_t offset, struct chunk chunk)
{
    bool is_new;

    chunk.former_hash = find_chunk(sink->former, offset, chunk.n);
    chunk.n_new_in_a_row = sink->n_new_in_a_row;
    chunk.is_appended = chunk.n == BLOCK_BYTES && offset >= LARGE_FILE_BYTES &&
                        (sink->former == NULL || offset + BLOCK_BYTES > sink->former->size);
    sink->take(s, &chunk);
    is_new = chunk.former_hash == NULL || memcmp(chunk.hash, chunk.former_hash, HASH_BYTES) != 0;
    sink->n_new_in_a_row = is_new ? sink->n_new_in_a_row + 1 : 0;
}

/* Reads a file from where the entry ends, adds the hash of each chunk to the entry, and hands the chunk to `sink`. */
void file_entry_read_on(
    struct sync *s, const struct location *at, int fd, int64_t limit, struct chunk_sink *sink, struct file_entry *e)
{
    uint8_t hash[HASH_BYTES];
    size_t n = BLOCK_BYTES;

    assert(e->size % BLOCK_BYTES == 0);

    /* A short block ends the entry, even if the file grows meanwhile, because the size alone must determine the
     * chunks. */
    while (n == BLOCK_BYTES && e->size < limit && report_progress(s, at, e->size)) {
        int64_t hole_end = end_of_hole(&at->st, fd, e->size);

        append_zeros(s, hole_end < limit ? hole_end : limit, sink, e);
        n = read_block(s, at->key, fd, e->size, limit);
        for (size_t start = 0, length; start < n && sync_ok(s); start += length) {
            length = chunk_length((int64_t)(n - start));
            hash_chunk(s, &at->st, start, length, hash);
            append(s, e, hash, sizeof hash);
            if (sink != NULL) {
                hand_over(s, sink, e->size + (int64_t)start,
                    (struct chunk){.hash = hash, .bytes = s->block + start, .n = length});
            }
        }
        e->size += (int64_t)n;
        byte_progress_add(&s->reading, (int64_t)n);
    }
}

/* Builds the entry of a path: its status, and a file's chunk hashes or a link's target. Its mode is 0 if the path has
 * gone, or is of a type that is not replicated. */
struct file_entry file_entry_read(struct sync *s, struct location *at, struct chunk_sink *sink)
{
    struct file_entry e = {.mode = 0};

    if (S_ISREG(at->st.st_mode) && at->st.st_size != 0) { /* tar makes empty files that nobody may open */
        int fd = file_entry_open(s, at);

        if (fd < 0) {
            return e;
        }
        file_entry_set_status_of_open(&e, at, fd);
        file_entry_read_on(s, at, fd, at->st.st_size, sink, &e);
        close(fd);
        return e;
    }
    if (S_ISLNK(at->st.st_mode)) {
        ssize_t n = readlinkat(at->parent, at->name, (char *)s->block, PATH_MAX);

        if (n <= 0) {
            return e;
        }
        append(s, &e, s->block, (size_t)n);
    }
    if (is_replicated_type(at->st.st_mode) && !file_entry_set_status(&e, at)) {
        file_entry_clear(&e);
    }
    return e;
}
