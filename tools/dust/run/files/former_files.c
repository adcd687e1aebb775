#include "tools/dust/run/files/former_files.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "tools/dust/common/former_content.h"
#include "tools/dust/run/files/chunks.h"
#include "tools/dust/run/files/set_aside.h"
#include "tools/dust/run/files/store.h"
#include "tools/dust/run/files/write_out.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define DELETIONS_MAX 10 /* of one name in a minute. Of its replacements, only the first is kept */
#define EDITED_BYTES (1 << 20)
#define LOOK_MS 250U
#define MEASURE_MS 1000U
#define MEASURE_SHARE 50U

/* How many versions a minute may keep after this change. A large file of which most stays was only edited, and a copy
 * would cost far more than the edit. */
static unsigned versions_for(const struct file_entry *present, const struct file_entry *wanted)
{
    int64_t shared_bytes = 0;

    if (present->mode == 0 || S_ISDIR(present->mode) || file_entry_has_same_content(present, wanted)) {
        return 0;
    }
    if (wanted->mode == 0 || S_ISDIR(wanted->mode)) {
        return DELETIONS_MAX;
    }
    if (present->size < EDITED_BYTES) {
        return present->content_bytes != 0;
    }
    for (size_t i = 0; i < file_entry_n_chunks(present) && i < file_entry_n_chunks(wanted); i++) {
        if (memcmp(present->content + i * HASH_BYTES, wanted->content + i * HASH_BYTES, HASH_BYTES) == 0) {
            shared_bytes += BLOCK_BYTES;
        }
    }
    return shared_bytes < present->size / 2;
}

/* Returns the open directory for the former content of a key, or -1. */
static int open_place(struct sync *s, const char *key, unsigned n_versions)
{
    const struct sync_directory *d = paths_directory_of(s, key);
    const char *top = set_aside_top(s, d), *below = path_below(top, d->path);
    char name[FULL_PATH_SIZE], path[PATH_MAX];

    snprintf(name, sizeof name, "%s%s", below != NULL ? below : strrchr(d->path, '/'), key + ROOT_KEY_LENGTH);
    return former_content_place(top, name + 1, n_versions, path);
}

void former_files_keep(
    struct sync *s, struct location *at, const struct file_entry *present, const struct file_entry *wanted)
{
    unsigned n_versions = versions_for(present, wanted);
    int parent = n_versions != 0 && !s->former.is_leaving ? open_place(s, at->key, n_versions) : -1, rv;

    if (parent < 0) {
        return;
    }
    rv = wanted->mode == 0 ? renameat(at->parent, at->name, parent, at->name)
                           : linkat(at->parent, at->name, parent, at->name, 0);
    if (rv != 0 && errno == EXDEV) {
        rv = set_aside_copy(s, at, parent, wanted->mode == 0);
    }
    close(parent);
    if (rv == 0) {
        paths_look(s, at);
    }
}

/* ---- on the holder ---- */

static bool has_keeper(struct sync *s)
{
    struct former_files *f = &s->former;

    if (clock_ms() < f->next_look_ms || !sync_ok(s)) {
        return f->has_keeper;
    }
    f->has_keeper = sql_run(&s->store,
        "SELECT 1 FROM member JOIN temp.dust_members USING(id) "
        "WHERE id != ? AND state = 'up' AND member.problem = '' AND id IN (SELECT member FROM temp.dust_programs)",
        "i", s->member);
    f->next_look_ms = clock_ms() + LOOK_MS;
    return f->has_keeper;
}

static bool was_renamed(struct sync *s, const char *key, const struct file_entry *stored)
{
    return sql_run(&s->manifest,
        "SELECT 1 FROM record WHERE inode = (SELECT inode FROM record WHERE path = ?) AND NOT is_gone AND content = ?",
        "kb", key, stored->content, stored->content_bytes);
}

void former_files_list(struct sync *s, const char *key, const struct file_entry *wanted)
{
    struct file_entry stored = sync_store_get(s, key);
    int64_t n_versions = versions_for(&stored, wanted);

    if (n_versions != 0 && !has_keeper(s) && !was_renamed(s, key, &stored)) {
        sql_run(&s->manifest, "INSERT INTO former VALUES(?, ?, ?, ?, ?, ?, ?, ?)", ENTRY_TYPES "ki",
            ENTRY_VALUES(&stored), key, n_versions);
    }
    file_entry_clear(&stored);
}

/* Adds the next chunk to the file that is being written. */
static bool write_chunk(struct sync *s, int fd, const struct file_entry *e)
{
    struct former_files *f = &s->former;
    const uint8_t *hash = e->content + f->n_chunks * HASH_BYTES;
    size_t n = chunk_length(e->size - f->offset);
    bool is_hole = memcmp(hash, block_hashes_of_zeros(s), HASH_BYTES) == 0;
    bool is_written = is_hole || (chunks_read(s, hash, n) && fd_write_all(fd, s->block, n, f->offset));

    s->error.code = DUST_OK; /* no commit fails for the sake of a file that has gone */

    /* Otherwise the log's flushes would queue behind the whole file. */
    if (n == BLOCK_BYTES) {
        sync_file_range(fd, f->offset, BLOCK_BYTES, SYNC_FILE_RANGE_WRITE);
    }
    f->offset += (int64_t)n;
    f->n_chunks++;
    return is_written;
}

/* Goes on with the partial file in s->former.parent. Returns false if the time is up first. */
static bool write_regular(struct sync *s, const char *name, const struct file_entry *e, uint64_t until_ms)
{
    struct former_files *f = &s->former;
    int flags = O_WRONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC | (f->n_chunks == 0 ? O_CREAT | O_EXCL : 0);
    int fd = openat(f->parent, PARTIAL_NAME, flags, S_IRUSR | S_IWUSR);
    struct stat st;
    bool is_sound = fd >= 0 && fstat(fd, &st) == 0 && st.st_nlink == 1;

    while (is_sound && f->n_chunks < file_entry_n_chunks(e)) {
        is_sound = write_chunk(s, fd, e);
        if (is_sound && clock_ms() >= until_ms) {
            close(fd);
            return false;
        }
    }
    if (is_sound && ftruncate(fd, e->size) == 0 && write_out_status(fd, e)) {
        renameat(f->parent, PARTIAL_NAME, f->parent, name);
    }
    fd_close(fd);
    return true;
}

static void end_file(struct former_files *f)
{
    unlinkat(f->parent, PARTIAL_NAME, 0);
    close(f->parent);
    f->n_chunks = 0;
    f->offset = 0;
}

/* Returns whether the entry is dealt with. */
static bool write_entry(
    struct sync *s, const char *key, const struct file_entry *e, unsigned n_versions, uint64_t until_ms)
{
    const struct sync_directory *d = paths_directory_of(s, key);
    struct former_files *f = &s->former;

    if (f->n_chunks == 0) {
        /* A file that is excluded now, or has become a database, is still there. */
        if (d == NULL || paths_is_excluded(s, key) || paths_is_dusts(s, key) || !sync_ok(s) ||
            former_content_room(d->path) < e->size) {
            return true;
        }
        f->parent = open_place(s, key, n_versions);
        if (f->parent < 0) {
            return true;
        }
        unlinkat(f->parent, PARTIAL_NAME, 0);
    }
    if (S_ISLNK(e->mode)) {
        (void)!symlinkat((const char *)e->content, f->parent, patterns_file_name(key));
    } else if (!write_regular(s, patterns_file_name(key), e, until_ms)) {
        return false;
    }
    end_file(f);
    return true;
}

bool former_files_write(struct sync *s, unsigned ms)
{
    static const char next[] = "SELECT * FROM former ORDER BY rowid LIMIT 1" FIRST_ROWS;
    uint64_t until_ms = clock_ms() + ms;
    sqlite3_stmt *row = sql_query(&s->manifest, next, "");

    while (row != NULL && !former_content_is_paused(s->settings->first)) {
        struct file_entry e = file_entry_from_row(s, row);
        unsigned n_versions = (unsigned)sqlite3_column_int(row, ENTRY_N_COLUMNS + 1);
        bool is_done = sync_ok(s) && write_entry(s, sql_text(row, ENTRY_N_COLUMNS), &e, n_versions, until_ms);

        file_entry_clear(&e);
        sqlite3_reset(row);
        if (is_done) {
            sql_run(&s->manifest, "DELETE FROM former WHERE rowid = (SELECT min(rowid) FROM former)", "");
        }
        row = sql_query(&s->manifest, next, "");
        if (clock_ms() >= until_ms) {
            break;
        }
    }
    sqlite3_reset(row);
    return row != NULL;
}

void former_files_stop(struct sync *s)
{
    if (s->former.n_chunks != 0) {
        end_file(&s->former);
    }
}

/* ---- on any member ---- */

void former_files_measure(struct sync *s)
{
    int64_t bytes = s->stored.bytes + s->stored.n_entries * FORMER_ENTRY_BYTES;
    struct former_files *f = &s->former;
    uint64_t began_ms = clock_ms();

    f->file_bytes = bytes > f->file_bytes ? bytes : f->file_bytes;
    if (began_ms < f->next_measure_ms || !sync_ok(s) || s->store.db == NULL) {
        return;
    }
    bytes = sql_run(&s->store, "SELECT sum(bytes + ?) FROM temp.dust_databases", "i", (int64_t)FORMER_ENTRY_BYTES);
    s->error.code = DUST_OK; /* the next measurement will do */
    former_content_note_size(s->settings->first, f->file_bytes + bytes, time(NULL));
    f->file_bytes = 0;
    f->next_measure_ms = clock_ms() + MEASURE_MS + MEASURE_SHARE * (clock_ms() - began_ms);
}
