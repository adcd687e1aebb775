#include "tools/dust/common/local_files.h"

#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "vfs/format/mark.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/path_kind.h"
#include "vfs/paths/patterns.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/bytes.h"
#include "vfs/util/file_tests.h"
#include "vfs/util/numbers.h"
#include "vfs/util/text_match.h"
#include "vfs/util/timespec.h"

#define FILE_NAME DATA_SUFFIX "/" DATA_LOCAL_FILES
#define DEPTH_MIN 3U        /* of a directory that is not below the database's */
#define RECORDS_MAX 100000U /* each dated backup takes one */
#define AT_SCHEMA_COOKIE 40
#define AT_CELL_COUNT 3 /* in a page */
#define CACHE_SIZE 128U
#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

static _Atomic uint64_t noted[CACHE_SIZE]; /* hashes of the directories that this process has dealt with */

/* ---- what does not count ---- */

static bool is_below(const char *path, const char *directory, size_t length)
{
    return strncmp(path, directory, length) == 0 && path[length] == '/';
}

bool local_files_is_covered(const char *covered, const char *path)
{
    while (covered != NULL && *covered != '\0') {
        size_t n = strcspn(covered, "\n");

        if (is_below(path, covered, n)) {
            return true;
        }
        covered += n + strspn(covered + n, "\n");
    }
    return false;
}

/* Decides by its name alone whether a file is one that nobody would miss on another machine. */
bool local_files_ignores_name(const char *path)
{
    static const char *const roots[] = {"/dev", "/proc", "/sys"};
    static const char *const suffixes[] = {
        ".log", "_log", ".tmp", ".temp", "~", ".pid", ".lock", ".sock", ".pyc", " (deleted)"};
    const char *name = patterns_file_name(path);

    for (size_t i = 0; i < COUNT(roots); i++) {
        if (is_below(path, roots[i], strlen(roots[i]))) {
            return true;
        }
    }
    for (size_t i = 0; i < COUNT(suffixes); i++) {
        if (ends_with(name, suffixes[i])) {
            return true;
        }
    }
    return strstr(name, ".log.") != NULL || strcmp(name, "log") == 0 || strncmp(name, "etilqs_", 7) == 0 ||
           strstr(path, DATA_SUFFIX "/") != NULL;
}

/* Decides whether a path leads through a directory for logs, caches or temporary files. `rest` is the part of a path
 * that it does not share with the database's, from a slash on. */
static bool has_transient_directory(const char *rest)
{
    static const char *const names[] = {
        "/tmp/", "/temp/", "/log/", "/logs/", "/cache/", "/.cache/", "/__pycache__/", "/run/"};

    for (size_t i = 0; i < COUNT(names); i++) {
        if (strstr(rest, names[i]) != NULL) {
            return true;
        }
    }
    return false;
}

/* Decides whether a file counts as temporary because it is below `directory`, which may be NULL. */
static bool is_temporary(const char *member, const char *path, const char *directory)
{
    size_t n = directory != NULL ? strlen(directory) : 0;

    n -= n != 0 && directory[n - 1] == '/';
    if (n == 0 || !is_below(path, directory, n)) {
        return false;
    }

    /* If the database itself is below that directory, the application's other files may be too. Then only a file
     * directly in it is temporary, unless the database is there as well. */
    return !is_below(member, directory, n) ||
           (strchr(path + n + 1, '/') == NULL && strchr(member + n + 1, '/') != NULL);
}

/* Returns the length of the path without the suffix of a journal or the like. */
static size_t database_length(const char *path)
{
    size_t stem;
    enum suffix suffix = path_suffix(path, strlen(path), &stem);

    return suffix == SUFFIX_JOURNAL || suffix == SUFFIX_RESTORING ? stem : strlen(path);
}

/* Decides whether a file belongs to a database that has a data directory, or matches the patterns. */
static bool is_replicated(const char *patterns, const char *path)
{
    char database[PATH_SIZE + sizeof DATA_SUFFIX];
    size_t n = database_length(path);

    snprintf(database, sizeof database, "%.*s" DATA_SUFFIX, (int)n, path);
    if (n >= PATH_SIZE || syscall(SYS_faccessat, AT_FDCWD, database, F_OK) == 0) {
        return true;
    }
    database[n] = '\0';
    return patterns != NULL && patterns_match(patterns, database);
}

static bool is_on_shared_storage(const char *directory)
{
    /* NFS, SMB in three versions, Ceph, Lustre, GFS2 and OCFS2. */
    static const uint32_t types[] = {
        0x6969, 0x517b, 0xff534d42, 0xfe534d42, 0x00c36400, 0x0bd00bd0, 0x01161970, 0x7461636f};
    struct statfs fs = {0};

    statfs(directory, &fs);
    for (size_t i = 0; i < COUNT(types); i++) {
        if ((uint32_t)fs.f_type == types[i]) {
            return true;
        }
    }
    return false;
}

/* ---- the directory of a file ---- */

/* The length of the directory that both are in, without its last slash. */
static size_t common_length(const char *a, const char *b)
{
    size_t length = 0;

    for (size_t i = 0; a[i] != '\0' && a[i] == b[i]; i++) {
        length = a[i] == '/' ? i : length;
    }
    return length;
}

/* Returns the length of the directory under which a file is listed. That is one level below what it shares with the
 * database, so that the many directories of a repository count as one. */
static size_t summary_length(const char *member, const char *path, size_t common)
{
    bool is_beside = strchr(member + common + 1, '/') == NULL;
    size_t length = 0;
    unsigned depth = 0;

    for (const char *slash = strchr(path + 1, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        length = (size_t)(slash - path);
        if (++depth >= (is_beside ? 0 : DEPTH_MIN) && length > common) {
            break;
        }
    }
    return length != 0 ? length : 1;
}

/* ---- the file ---- */

/* Opens the member's list of local files. Returns the descriptor, or -1. */
static int open_list(const char *member, int flags)
{
    char path[PATH_SIZE + sizeof FILE_NAME];
    struct stat st;
    int fd;

    /* The preloaded library has replaced open(), so this makes the system call. Links are refused, because root must
     * not be led to a file elsewhere. */
    snprintf(path, sizeof path, "%s" FILE_NAME, member);
    fd = (int)syscall(SYS_openat, AT_FDCWD, path, flags | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0600);
    if (fd >= 0 && (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode) || st.st_nlink != 1)) {
        close(fd);
        return -1;
    }

    /* A new list gets the owner and the mode of the data directory, whichever user has created it. */
    *strrchr(path, '/') = '\0';
    if (fd >= 0 && (flags & O_EXCL) != 0 && syscall(SYS_newfstatat, AT_FDCWD, path, &st, 0) == 0) {
        (void)!fchown(fd, st.st_uid, st.st_gid);
        fchmod(fd, st.st_mode & (S_IRUSR | S_IWUSR | S_IRGRP | S_IWGRP | S_IROTH | S_IWOTH));
    }
    return fd;
}

static bool read_record(int fd, unsigned position, struct local_directory *out)
{
    bool is_read =
        position < RECORDS_MAX && pread(fd, out, sizeof *out, (off_t)(position * sizeof *out)) == (ssize_t)sizeof *out;

    out->path[LOCAL_PATH_SIZE - 1] = out->example[LOCAL_PATH_SIZE - 1] = '\0';
    return is_read;
}

/* Appends a record to the list, unless it is there already or the list is full. Returns false if the file cannot be
 * opened yet. */
static bool add_record(const char *member, const struct local_directory *new)
{
    int fd = open_list(member, O_RDWR | O_APPEND | O_CREAT | O_EXCL);
    struct local_directory old;
    bool is_listed = false;
    unsigned count = 0, n_directories = 0;

    fd = fd >= 0 ? fd : open_list(member, O_RDWR | O_APPEND);
    if (fd < 0) {
        return false;
    }

    /* An old record does not count if its example has become replicated since, because the reader leaves it out. */
    for (; !is_listed && read_record(fd, count, &old); count++) {
        is_listed =
            strcmp(old.path, new->path) == 0 && !is_replicated(NULL, old.example) &&
            (strcmp(old.example, new->example) == 0 || !local_files_is_covered(getenv(COVERED_VARIABLE), old.example));
        n_directories += strcmp(old.path, old.example) != 0;
    }
    if (!is_listed && count < RECORDS_MAX &&
        (n_directories < LOCAL_FILES_MAX || strcmp(new->path, new->example) == 0)) {
        (void)!write(fd, new, sizeof *new);
    }
    close(fd);
    return true;
}

/* Decides whether a file is being opened as SQLite opens a database since 3.31. An older SQLite is known by its
 * journal. */
static bool may_be_database(const char *path, int flags)
{
    const int sqlites = O_RDWR | O_NOFOLLOW;

    return (flags & (sqlites | O_ACCMODE | O_EXCL | O_TRUNC | O_APPEND)) == sqlites ||
           ((flags & O_ACCMODE) == O_RDWR && database_length(path) != strlen(path));
}

/* Records that the program writes in this file's directory, unless the file is replicated or does not matter. */
void local_files_note(const char *member, const char *patterns, const char *path, int flags)
{
    bool is_database = may_be_database(path, flags);
    size_t common = common_length(member, path);
    size_t length = is_database ? database_length(path) : summary_length(member, path, common);
    uint64_t hash = fnv_hash(1, path, length);
    struct local_directory record = {.path = ""};

    if (getenv(JOB_VARIABLE) != NULL) {
        return; /* what a job writes elsewhere, such as a backup, is not the application's data */
    }

    /* --files replicates ordinary files properly, but not a database, which is therefore noted even there. */
    if (!is_database && local_files_is_covered(getenv(COVERED_VARIABLE), path)) {
        return;
    }
    if (noted[hash % CACHE_SIZE] == hash || length >= LOCAL_PATH_SIZE || local_files_ignores_name(path) ||
        (!is_database && has_transient_directory(path + common)) || is_temporary(member, path, "/tmp") ||
        is_temporary(member, path, getenv("TMPDIR")) || is_replicated(patterns, path)) {
        return;
    }
    memcpy(record.path, path, length);
    snprintf(record.example, sizeof record.example, "%.*s", (int)(is_database ? length : strlen(path)), path);

    /* The cache is set only once the directory has been dealt with, so a list that cannot be opened is tried again. */
    if ((!is_database && is_on_shared_storage(record.path)) || add_record(member, &record)) {
        noted[hash % CACHE_SIZE] = hash;
    }
}

/* ---- reading ---- */

static bool is_among(const struct local_directory *list, unsigned count, const char *path)
{
    for (unsigned i = 0; i < count; i++) {
        if (strcmp(list[i].path, path) == 0) {
            return true;
        }
    }
    return false;
}

enum file_kind { CONTENT_OTHER, CONTENT_DATABASE, CONTENT_COPY };

/* A copy was written as a plain file, or by SQLite in one transaction, as by VACUUM INTO or the backup API. One transaction that has
 * only created an empty table is the beginning of a database. */
static enum file_kind kind_of(const struct local_directory *record)
{
    int fd = (int)syscall(SYS_openat, AT_FDCWD, record->example, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    uint8_t header[HEADER_SIZE] = {0}, n_rows[2] = {0};
    bool is_database =
        fd >= 0 && pread(fd, header, sizeof header, 0) > 0 && memcmp(header, SQLITE_MAGIC, sizeof SQLITE_MAGIC) == 0;
    bool is_filled =
        is_database && pread(fd, n_rows, sizeof n_rows, header_page_size(header) + AT_CELL_COUNT) > 0 &&
        (n_rows[0] + n_rows[1] != 0 || get_be32(header + AT_SCHEMA_COOKIE) > 1 || header_n_pages(header) > 2);
    bool is_copy = strcmp(record->path, record->example) != 0 || (is_filled && header_change_counter(header) == 1);
    char wal[LOCAL_PATH_SIZE + sizeof "-wal"];

    fd_close(fd);
    if (!is_database) {
        return CONTENT_OTHER;
    }
    snprintf(wal, sizeof wal, "%s-wal", record->example);
    return is_copy && !file_exists(wal) ? CONTENT_COPY : CONTENT_DATABASE;
}

static void list_database(struct local_files *out, const char path[LOCAL_PATH_SIZE])
{
    for (unsigned i = 0; i < out->n_databases; i++) {
        if (strcmp(out->databases[i], path) == 0) {
            return;
        }
    }
    if (out->n_databases < LOCAL_FILES_MAX) {
        memcpy(out->databases[out->n_databases++], path, LOCAL_PATH_SIZE);
    }
}

/* Turns the record of a file that was taken for a database, but is none, into one for its directory. Returns false if
 * the file does not count. */
static bool widen_to_directory(const char *member, struct local_directory *record)
{
    size_t common = common_length(member, record->path);
    struct stat st;

    if (record->path[0] != '/' || lstat(record->path, &st) != 0 || !S_ISREG(st.st_mode) || st.st_size == 0 ||
        has_transient_directory(record->path + common)) {
        return false;
    }
    record->path[summary_length(member, record->path, common)] = '\0';
    return true;
}

/* Reads the records, and lists the databases and the directories that are still there and not replicated. */
void local_files_list(const char *member, const char *covered, struct local_files *out)
{
    int fd = open_list(member, O_RDONLY);
    struct local_directory record;

    out->n_directories = out->n_databases = out->n_live = 0;
    if (fd < 0) {
        return;
    }
    for (unsigned i = 0; read_record(fd, i, &record); i++) {
        if (!is_replicated(NULL, record.example) && kind_of(&record) == CONTENT_DATABASE) {
            list_database(out, record.example);
        }
    }
    out->n_live = out->n_databases;
    for (unsigned i = 0; read_record(fd, i, &record); i++) {
        bool is_file = strcmp(record.path, record.example) == 0;

        if (is_replicated(NULL, record.example)) { /* --db has changed since */
            continue;
        }
        if (kind_of(&record) != CONTENT_OTHER) {
            list_database(out, record.example);
        } else if (out->n_directories < LOCAL_FILES_MAX && !local_files_is_covered(covered, record.example) &&
                   (!is_file || widen_to_directory(member, &record)) &&
                   !is_among(out->directories, out->n_directories, record.path) && !is_on_shared_storage(record.path) &&
                   file_has_data(record.path)) {
            out->directories[out->n_directories++] = record;
        }
    }
    close(fd);
}

/* Decides whether the file with this suffix exists, and was last changed no earlier than `other`. */
static bool is_newer(const char *path, const char *suffix, const struct stat *other)
{
    char name[LOCAL_PATH_SIZE + sizeof "-wal"];
    struct stat st;

    snprintf(name, sizeof name, "%s%s", path, suffix);
    return stat(name, &st) == 0 && !is_earlier_time(st.st_mtim, other->st_mtim);
}

bool local_files_is_in_use_for_data(const char *member, const char *covered, const char *database)
{
    struct stat host_start = {.st_mtime = 0};

    if (!local_files_is_covered(covered, database) &&
        has_transient_directory(database + common_length(member, database))) {
        return false;
    }
    (void)stat(DATA_FILE(member, DATA_SOCKET), &host_start); /* the host process makes it when it starts */
    return is_newer(database, "", &host_start) || is_newer(database, "-wal", &host_start);
}

void local_files_reset_if_full(const char *member)
{
    int fd = open_list(member, O_RDWR);
    struct local_directory last;

    if (fd < 0) {
        return;
    }
    if (read_record(fd, LOCAL_FILES_MAX - 1, &last)) {
        (void)!ftruncate(fd, 0);
    }
    close(fd);
}

bool local_files_has_data_flag(const char *first)
{
    return access(DATA_FILE(first, DATA_SETTINGS), F_OK) == 0;
}
