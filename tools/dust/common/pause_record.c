#include "tools/dust/common/pause_record.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>

#include "raft/identity/member.h"
#include "raft/util/smallfile.h"
#include "vfs/disk/unmark.h"
#include "vfs/paths/ownership.h"
#include "vfs/util/tree.h"

#define FORMAT 2U /* 1 has no mark after its last database */
#define END_MARK '.'
#define STAMP_BASE_S 1000000000U /* the stamp's times lie in the years 2001 to 2004 */
#define STAMP_RANGE_S 100000000U

enum { AT_FORMAT, AT_PHASE, AT_TOKEN, AT_FLUSHED, AT_INHERITED, AT_FILES, AT_IDENTITY, AT_MAJORITY, RECORD_NUMBERS };
enum { AT_ID, AT_INDEX, AT_INODE, AT_FINGERPRINT, AT_COMPARED, AT_FINDING, DATABASE_NUMBERS };

bool pause_record_exists(const char *first)
{
    return access(DATA_FILE(first, PAUSE_RECORD), F_OK) == 0;
}

struct paused_database *pause_record_add(struct pause_record *record, const char *name)
{
    struct paused_database *all = reallocarray(record->databases, record->n_databases + 1, sizeof *all);

    if (all == NULL) {
        return NULL;
    }
    record->databases = all;
    all[record->n_databases] = (struct paused_database){.name = strdup(name)};
    return all[record->n_databases].name != NULL ? &all[record->n_databases++] : NULL;
}

void pause_record_clear(struct pause_record *record)
{
    for (size_t i = 0; i < record->n_databases; i++) {
        free(record->databases[i].name);
    }
    free(record->databases);
    *record = (struct pause_record){.n_databases = 0};
}

/* ---- telling a copy ---- */

/* A deleted file's inode is often used again at once, so the time of birth counts too, where there is one. */
uint64_t pause_identity_of(const char *path)
{
    struct statx st;

    if (statx(AT_FDCWD, path, AT_SYMLINK_NOFOLLOW, STATX_INO | STATX_BTIME, &st) != 0) {
        return 0;
    }
    if ((st.stx_mask & STATX_BTIME) == 0) {
        return st.stx_ino;
    }
    return st.stx_ino + ((uint64_t)st.stx_btime.tv_sec << 32U) + st.stx_btime.tv_nsec;
}

static void read_boot_id(char out[PAUSE_TEXT_SIZE])
{
    if (smallfile_read("/proc/sys/kernel/random/boot_id", out, PAUSE_TEXT_SIZE - 1, &(size_t){0}, NULL) != DUST_OK) {
        out[0] = '\0';
    }
}

static time_t stamp_time(uint64_t token)
{
    return (time_t)(STAMP_BASE_S + token % STAMP_RANGE_S);
}

bool pause_stamp_is_intact(const char *first, uint64_t token)
{
    struct stat st;

    return lstat(DATA_FILE(first, PAUSE_STAMP), &st) == 0 && st.st_mtime == stamp_time(token);
}

static bool set_stamp(const char *first, uint64_t token)
{
    const struct timespec times[] = {{.tv_nsec = UTIME_OMIT}, {.tv_sec = stamp_time(token)}};
    int fd = open(DATA_FILE(first, PAUSE_STAMP), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    bool is_set;

    if (fd < 0) {
        return false;
    }
    is_set = futimens(fd, times) == 0 && fsync(fd) == 0;
    close(fd);
    return is_set;
}

/* `dust run` sets both times of the pulse at once. A tool that restores the first cannot restore the second. An orderly
 * stop removes the pulse. */
static bool is_pulse_restored(const char *first)
{
    struct stat st;

    if (lstat(DATA_FILE(first, PAUSE_PULSE), &st) != 0) {
        return false;
    }
    return st.st_mtime != st.st_ctime || st.st_mtim.tv_nsec != st.st_ctim.tv_nsec;
}

static enum tree_step stop_at_saved_store(void *out, const char *path, enum tree_kind kind)
{
    if (kind != TREE_FILE || !is_file_index(path)) {
        return TREE_NEXT;
    }
    memset(out, 0, DATA_PATH_SIZE); /* SQLite's names end with two NULs */
    snprintf(out, DATA_PATH_SIZE - 1, "%s", path);
    return unmark_inspect(sqlite3_vfs_find("unix"), out).kind == FILE_PLAIN ? TREE_STOP : TREE_NEXT;
}

bool pause_find_saved_store(const char *first, char out[DATA_PATH_SIZE])
{
    char directory[DATA_PATH_SIZE];

    snprintf(directory, sizeof directory, "%.*s", (int)(patterns_file_name(first) - first - 1), first);
    return tree_walk(directory, 1, stop_at_saved_store, out);
}

bool pause_record_had_power_cut(const struct pause_record *record)
{
    char boot[PAUSE_TEXT_SIZE];

    read_boot_id(boot);
    return !record->is_flushed && (boot[0] == '\0' || strcmp(boot, record->boot) != 0);
}

bool pause_record_is_copy(const char *first, const char *name, const struct pause_record *record)
{
    return record->identity != pause_identity_of(DATA_FILE(first, name));
}

bool pause_state_is_suspect(const char *first)
{
    struct pause_record record;
    int rv = pause_record_load(first, &record, NULL);
    bool is_suspect = rv == DUST_CORRUPT;

    /* An entrypoint's chown after a power cut changes the pulse too, and must not pass the remains off as a roll-back. */
    if (rv == DUST_OK) {
        is_suspect = pause_record_is_copy(first, PAUSE_RECORD, &record) ||
                     !pause_stamp_is_intact(first, record.token) ||
                     (is_pulse_restored(first) && !pause_record_had_power_cut(&record)) ||
                     pause_find_saved_store(first, (char[DATA_PATH_SIZE]){0});
    }
    pause_record_clear(&record);
    return is_suspect;
}

bool pause_state_is_refused(const char *first)
{
    struct member self;

    if (member_load(DATA_DIR(first), &self, NULL) != DUST_OK || !self.refused || self.retired) {
        return false;
    }
    return !self.superseded || pause_record_exists(first);
}

/* ---- commands that use the plain files ---- */

static int lock_stamp(const char *first, int flags, int operation)
{
    int fd = open(DATA_FILE(first, PAUSE_STAMP), O_RDONLY | O_NOFOLLOW | flags);

    if (fd >= 0 && flock(fd, operation) != 0) {
        close(fd);
        return -1;
    }
    return fd;
}

bool pause_keep_open(const char *first)
{
    int fd = pause_record_exists(first) ? lock_stamp(first, 0, LOCK_SH) : -1;
    struct pause_record record = {.n_databases = 0};
    bool is_open = fd >= 0 && pause_record_load(first, &record, NULL) == DUST_OK && record.phase == PAUSE_OPEN &&
                   !record.is_inherited && !pause_record_had_power_cut(&record);

    pause_record_clear(&record);
    if (fd >= 0 && !is_open) {
        close(fd);
    }
    return is_open;
}

int pause_lock_out_jobs(const char *first)
{
    return lock_stamp(first, O_CLOEXEC, LOCK_EX | LOCK_NB);
}

/* ---- reading ---- */

/* Reads one text that begins with so many numbers. `rest` gets what follows them. */
static bool read_text(FILE *file, uint64_t *numbers, size_t count, char rest[PAUSE_TEXT_SIZE])
{
    char *text = NULL;
    ssize_t n = getdelim(&text, &(size_t){0}, '\0', file);
    bool is_valid = n > 0 && text[n - 1] == '\0';
    char *at = text;

    for (size_t i = 0; is_valid && i < count; i++) {
        numbers[i] = strtoull(at, &at, 10);
        is_valid = *at++ == ' ';
    }
    if (is_valid) {
        is_valid = snprintf(rest, PAUSE_TEXT_SIZE, "%s", at) < PAUSE_TEXT_SIZE;
    }
    free(text);
    return is_valid;
}

static int read_databases(FILE *file, int end, struct pause_record *out)
{
    while (ungetc(getc(file), file) != end) {
        uint64_t numbers[DATABASE_NUMBERS];
        char name[PAUSE_TEXT_SIZE];
        struct paused_database *d;

        if (!read_text(file, numbers, DATABASE_NUMBERS, name) || numbers[AT_FINDING] > FOUND_NEW) {
            return DUST_CORRUPT;
        }
        if (strncmp(name, "../", strlen("../")) == 0 || strstr(name, "/../") != NULL) {
            return DUST_CORRUPT;
        }
        d = pause_record_add(out, name);
        if (d == NULL) {
            return DUST_NOMEM;
        }
        d->id = numbers[AT_ID];
        d->index = numbers[AT_INDEX];
        d->inode = numbers[AT_INODE];
        d->fingerprint = numbers[AT_FINGERPRINT];
        d->compared = numbers[AT_COMPARED];
        d->finding = (enum pause_finding)numbers[AT_FINDING];
    }
    return ferror(file) ? DUST_IO : DUST_OK;
}

static int read_record(FILE *file, struct pause_record *out)
{
    uint64_t numbers[RECORD_NUMBERS];

    if (!read_text(file, numbers, RECORD_NUMBERS, out->boot)) {
        return DUST_CORRUPT;
    }
    if (numbers[AT_FORMAT] - 1 >= FORMAT || numbers[AT_PHASE] > PAUSE_DISCARDING) {
        return DUST_VERSION;
    }
    if (!read_text(file, NULL, 0, out->peers.bind) || !read_text(file, NULL, 0, out->peers.others)) {
        return DUST_CORRUPT;
    }
    out->phase = (enum pause_phase)numbers[AT_PHASE];
    out->token = numbers[AT_TOKEN];
    out->is_flushed = numbers[AT_FLUSHED];
    out->is_inherited = numbers[AT_INHERITED];
    out->had_files = numbers[AT_FILES];
    out->identity = numbers[AT_IDENTITY];
    out->peers.others_have_majority = numbers[AT_MAJORITY];
    return read_databases(file, numbers[AT_FORMAT] == 1 ? EOF : END_MARK, out);
}

int pause_record_load(const char *first, struct pause_record *out, struct err *e)
{
    return pause_record_load_from(first, PAUSE_RECORD, out, e);
}

int pause_record_load_from(const char *first, const char *name, struct pause_record *out, struct err *e)
{
    const char *path = data_file((char[DATA_PATH_SIZE]){0}, DATA_PATH_SIZE, first, "%s", name);
    FILE *file = fopen(path, "re");
    int rv;

    *out = (struct pause_record){.n_databases = 0};
    if (file == NULL) {
        return errno == ENOENT ? DUST_NOTFOUND : err_sys(e, errno, "cannot read %s", path);
    }
    rv = read_record(file, out);
    fclose(file);
    return rv == DUST_OK ? rv : err_set(e, rv, "cannot read %s: %s", path, err_text(rv));
}

/* ---- writing ---- */

static void write_text(FILE *file, const uint64_t *numbers, size_t count, const char *rest)
{
    for (size_t i = 0; i < count; i++) {
        fprintf(file, "%" PRIu64 " ", numbers[i]);
    }
    fprintf(file, "%s%c", rest, '\0');
}

static bool write_record(FILE *file, const struct pause_record *r)
{
    const uint64_t numbers[RECORD_NUMBERS] = {FORMAT, r->phase, r->token, r->is_flushed, r->is_inherited, r->had_files,
        r->identity, r->peers.others_have_majority};

    write_text(file, numbers, RECORD_NUMBERS, r->boot);
    write_text(file, NULL, 0, r->peers.bind);
    write_text(file, NULL, 0, r->peers.others);
    for (size_t i = 0; i < r->n_databases; i++) {
        const struct paused_database *d = &r->databases[i];
        const uint64_t own[DATABASE_NUMBERS] = {d->id, d->index, d->inode, d->fingerprint, d->compared, d->finding};

        write_text(file, own, DATABASE_NUMBERS, d->name);
    }
    fputc(END_MARK, file);
    return fflush(file) == 0 && !ferror(file) && fsync(fileno(file)) == 0;
}

int pause_record_save(const char *first, struct pause_record *record, struct err *e)
{
    if (!pause_record_exists(first) && !set_stamp(first, record->token)) {
        return err_sys(e, errno, "cannot set the time of %s", DATA_FILE(first, PAUSE_STAMP));
    }
    unlink(DATA_FILE(first, LEFT_RECORD));
    return pause_record_save_as(first, PAUSE_RECORD, record, e);
}

int pause_record_save_as(const char *first, const char *name, struct pause_record *record, struct err *e)
{
    const char *fresh = data_file((char[DATA_PATH_SIZE]){0}, DATA_PATH_SIZE, first, "%s.new", name);
    const char *path = data_file((char[DATA_PATH_SIZE]){0}, DATA_PATH_SIZE, first, "%s", name);
    int fd = ownership_open(fresh, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC);
    FILE *file = fd >= 0 ? fdopen(fd, "w") : NULL;
    int rv = DUST_OK;

    if (file == NULL) {
        return err_sys(e, errno, "cannot create %s", fresh);
    }
    record->identity = pause_identity_of(fresh);
    read_boot_id(record->boot);
    if (!write_record(file, record) || rename(fresh, path) != 0) {
        rv = err_sys(e, errno, "cannot write %s", fresh);
    }
    fclose(file);
    return rv == DUST_OK ? folder_flush(DATA_DIR(first), e) : rv;
}
