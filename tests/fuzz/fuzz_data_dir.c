/* The small files of a member's data directory. The first byte of the input chooses one (data_dir_files.h), and the rest is
 * its content. Each check says what it asserts. */
#include <fcntl.h>

#include "raft/databases/last_stop.h"
#include "raft/identity/bootstrap_file.h"
#include "raft/identity/root.h"
#include "raft/identity/start_record.h"
#include "raft/storage/names_file.h"
#include "tests/fuzz/data_dir_files.h"
#include "tools/dust/common/sync_status.h"
#include "tools/dust/restore/known_archives.h"
#include "vfs/format/page_sum.h"

#define UNTOUCHED 0x5a
#define STOP_ENTRY_SIZE 24

static void write_file(const char *name, const uint8_t *data, size_t size)
{
    int fd = open(DATA_IN(temp_data_dir, name), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);

    check(fd >= 0 && write(fd, data, size) == (ssize_t)size);
    close(fd);
}

/* What loads is valid, and is the same after saving and loading it again. */
static void check_bootstrap(const uint8_t *data, size_t size)
{
    struct bootstrap_file f, again;
    struct err e;
    int rv;

    write_file("bootstrap", data, size);
    memset(&f, UNTOUCHED, sizeof f);
    err_clear(&e);
    rv = bootstrap_file_load(temp_data_dir, &f, &e);
    check_err(&e, rv);
    if (rv != DUST_OK) {
        check(rv == DUST_CORRUPT && all_are(&f, UNTOUCHED, sizeof f));
        return;
    }
    check(f.nonce != 0);
    check(f.founder == 0 || address_is_canonical(f.address, true));
    check(bootstrap_file_save(temp_data_dir, &f, NULL) == DUST_OK);
    check(bootstrap_file_load(temp_data_dir, &again, NULL) == DUST_OK);
    check(again.nonce == f.nonce && again.expect == f.expect && again.formed == f.formed);
    check(again.founder == f.founder && again.ballot == f.ballot && strcmp(again.address, f.address) == 0);
}

/* The root splits the database's path as far up as the file says, or at /. A corrupt file does not raise it. */
static void check_root(const uint8_t *data, size_t size)
{
    bool is_valid = size == 2 && data[0] >= '0' && data[0] < '0' + DATABASE_DEPTH_MAX;
    int wanted = is_valid ? data[0] - '0' : 0, levels = 0, rv;
    const char *name;
    struct root root;
    struct err e;

    write_file("root", data, size);
    err_clear(&e);
    rv = root_load(temp_database, &root, &e);
    check_err(&e, rv);
    check(rv == (is_valid ? DUST_OK : DUST_CORRUPT));
    name = root_name_of(&root, temp_database);
    check(name != NULL && strcmp(name, root.first) == 0);
    for (const char *c = root.first; *c != '\0'; c++) {
        levels += *c == '/';
    }
    check(root.dir[0] == '\0' ? levels <= wanted : levels == wanted);
}

/* A record has safe names, and is written back to the same bytes. */
static void check_name_records(const uint8_t *data, size_t size)
{
    size_t start = NAMES_FILE_HEAD_SIZE, end = start;
    struct stored_name r;
    uint8_t again[sizeof r];

    for (; stored_name_read(data, size, &end, &r); start = end) {
        check(end <= size);
        check(database_name_check_path(r.name, strlen(r.name), NULL) == DUST_OK);
        check(r.id == 0 ? database_name_check_path(r.to, strlen(r.to), NULL) == DUST_OK : r.to[0] == '\0');
        check(stored_name_write(r.id, r.name, r.to, again) == end - start);
        check(memcmp(again, data + start, end - start) == 0);
    }
    check(end == start);
}

/* What loads is saved with the same bytes, and a changed bit in it is noticed. */
static void check_names(const uint8_t *data, size_t size)
{
    uint8_t *bytes = NULL, *damaged = NULL;
    uint64_t index = 0;
    size_t len = 0;
    struct err e;
    int rv;

    write_file(DATA_OTHERS "/names", data, size);
    err_clear(&e);
    rv = names_file_load(temp_data_dir, &index, &bytes, &len, &e);
    check_err(&e, rv);
    if (rv != DUST_OK) {
        check(rv == DUST_CORRUPT && bytes == NULL && index == 0);
        return;
    }
    check(len == size && size >= NAMES_FILE_HEAD_SIZE);
    check_name_records(data, size);
    memset(bytes, 0, NAMES_FILE_HEAD_SIZE);
    check(names_file_save(temp_data_dir, index, bytes, size, NULL) == DUST_OK);
    check(memcmp(bytes, data, size) == 0);
    bytes[page_sum(data, size) % size] ^= 1;
    write_file(DATA_OTHERS "/names", bytes, size);
    check(names_file_load(temp_data_dir, &index, &damaged, &len, NULL) == DUST_CORRUPT);
    free(bytes);
}

static void check_names_summed(const uint8_t *data, size_t size)
{
    uint8_t *file = exact_copy(data, size);

    if (size >= 16) {
        le_put(file + 8, page_sum(file + 16, size - 16), 8);
    }
    check_names(file, size);
    free(file);
}

/* Members also send these records. Each is written back to the same bytes, without the fields of a later release. */
static void check_start_records(const uint8_t *data, size_t size)
{
    static struct start_records all, again;
    struct start_record record;
    size_t start = 0, end = 0;

    all.size = size < sizeof all.bytes ? size : sizeof all.bytes;
    memcpy(all.bytes, data, all.size);
    for (; start_records_next(&all, &end, &record); start = end) {
        /* The fields that an older release lacks are written as empty texts, of one byte each. */
        size_t n_missing;

        start += data[start] == 0; /* auxiliary records follow a zero */
        n_missing = data[start] < START_FIELDS ? (size_t)(START_FIELDS - data[start]) : 0;

        check(start < end && end <= all.size);
        again.size = 0;
        if (!start_records_add(&again, &record)) {
            check(end - start + n_missing > START_RECORD_BYTES);
            continue;
        }
        check(data[start] <= START_FIELDS ? again.size == end - start + n_missing : again.size < end - start);
        check(memcmp(again.bytes + 1, data + start + 1, again.size - n_missing - 1) == 0);
    }
    check(end == start);
}

/* No database gets another's version. If the ids ascend, the search agrees with a linear one. */
static void check_stop_version(const uint8_t *data, size_t size, uint64_t id)
{
    struct vid version = last_stop_version(temp_database, id);
    bool is_sorted = true, is_listed = false, is_own = false;

    for (size_t at = 0; at + STOP_ENTRY_SIZE <= size; at += STOP_ENTRY_SIZE) {
        uint64_t listed = le_get(data + at, 8);

        if (at > 0 && listed <= le_get(data + at - STOP_ENTRY_SIZE, 8)) {
            is_sorted = false;
        }
        if (listed == id) {
            is_listed = true;
            is_own |= memcmp(version.b, data + at + 8, sizeof version.b) == 0;
        }
    }
    check(is_own || vid_none(&version));
    check(!is_sorted || is_own == is_listed);
}

static void check_last_stop(const uint8_t *data, size_t size)
{
    write_file(DATA_LAST_STOP, data, size);
    check_stop_version(data, size, 1);
    for (size_t at = 0; at + 8 <= size; at += STOP_ENTRY_SIZE) {
        check_stop_version(data, size, le_get(data + at, 8));
    }
}

static bool is_text(const char *text, const char *start, size_t len)
{
    return strlen(text) == len && memcmp(text, start, len) == 0;
}

/* The entries are the first lines that have a tab, split at that tab. */
static void check_archives(const uint8_t *data, size_t size)
{
    static struct known_archives all;
    unsigned count = 0;
    char *text;
    int rv;

    write_file("archives", data, size);
    rv = known_archives_read(temp_database, &all, NULL);
    if (size > KNOWN_ARCHIVES_SIZE) {
        check(rv == DUST_TOOBIG && all.n == 0);
        return;
    }
    text = strndup((const char *)data, size);
    check(rv == DUST_OK && text != NULL);
    for (const char *line = text; *line != '\0' && count < KNOWN_ARCHIVES_MAX; line += *line == '\n') {
        size_t len = strcspn(line, "\n"), tab = strcspn(line, "\t");

        if (tab < len) {
            check(count < all.n && is_text(all.at[count].url, line, tab));
            check(is_text(all.at[count].key_path, line + tab + 1, len - tab - 1));
            count++;
        }
        line += len;
    }
    check(count == all.n);
    free(text);
}

static bool is_as_written(const char *text, const char *written, size_t size)
{
    return strnlen(text, size) < size && strcmp(text, written) == 0;
}

static void compare_status(void *ctx, const struct sync_status *s)
{
    const struct sync_status *written = ctx;

    check(s->n_files == written->n_files && s->bytes == written->bytes);
    check(is_as_written(s->lock, written->lock, sizeof s->lock));
    check(is_as_written(s->problem, written->problem, sizeof s->problem));
    check(is_as_written(s->costliest, written->costliest, sizeof s->costliest));
    check(is_as_written(s->set_aside, written->set_aside, sizeof s->set_aside));
    check(is_as_written(s->directories, written->directories, sizeof s->directories));
}

/* Any text in the status of `dust run --files` is read as it was written. */
static void check_sync_status(const uint8_t *data, size_t size)
{
    struct start_file file = {.is_open = false};
    struct sync_status status = {.lock = "app", .n_files = size};

    memcpy(status.problem, data, size < sizeof status.problem ? size : sizeof status.problem - 1);
    memcpy(status.set_aside, status.problem, sizeof status.problem / 2);
    memcpy(status.directories, data, size < sizeof status.directories ? size : sizeof status.directories - 1);
    sync_status_write(&file, temp_database, &status);
    sync_status_visit(temp_database, compare_status, &status);
    check(sync_status_sum(temp_database).n_locks == 1);
    start_file_remove(&file);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static void (*const checks[INPUT_KINDS])(const uint8_t *, size_t) = {
        [INPUT_BOOTSTRAP] = check_bootstrap,
        [INPUT_ROOT] = check_root,
        [INPUT_NAMES] = check_names,
        [INPUT_NAMES_SUMMED] = check_names_summed,
        [INPUT_START_RECORDS] = check_start_records,
        [INPUT_LAST_STOP] = check_last_stop,
        [INPUT_ARCHIVES] = check_archives,
        [INPUT_SYNC_STATUS] = check_sync_status,
    };

    if (size != 0) {
        temp_data_dir_create();
        checks[data[0] % INPUT_KINDS](data + 1, size - 1);
    }
    return 0;
}
