#include "tools/dust/run/view/readers.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/run/database_file/content.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/database_file/snapshot.h"
#include "tools/dust/run/view/descriptors.h"
#include "tools/dust/run/view/real_file.h"
#include "tools/dust/run/view/rights.h"
#include "tools/dust/run/view/sqlite_file.h"
#include "vfs/paths/data_dir.h"
#include "vfs/store/head_facts.h"
#include "vfs/util/fd.h"
#include "vfs/util/thread.h"

#define SMALL_BYTES ((off_t)4 << 20)
#define MAY_BE_SQLITE_MARK O_DSYNC /* in the flags of a snapshot's descriptor, where it has no effect */
#define COUNTER_READ_BYTES 16

int reader_update_file(const struct view_table *list, const char *path)
{
    struct head_facts facts;

    if (!head_facts_read(AT_FDCWD, path, &facts) || facts.is_in_file) {
        return 0;
    }
    return content_checkpoint(&list->settings.rules, path);
}

/* ---- snapshots ---- */

/* Puts a new descriptor of the snapshot in the place of the reader's. Returns an answer. */
static int64_t hand_over(const struct reader *r, int snapshot, int access, uint64_t offset)
{
    int fd = fd_reopen(snapshot, access | (r->flags & MAY_BE_SQLITE_MARK));
    int64_t answer;

    if (fd < 0) {
        return -errno;
    }
    lseek(fd, (off_t)offset, SEEK_SET);
    answer = caller_give(r->caller, fd, r->fd, (r->flags & O_CLOEXEC) != 0);
    close(fd);
    return answer;
}

struct filler {
    struct view_table *list;
    struct snapshot *snapshot;
    struct caller process;
    int fd;
};

static bool is_still_open(void *filler, int snapshot)
{
    const struct filler *f = filler;
    struct stat own, its;

    return !f->list->is_closing && fstat(snapshot, &own) == 0 && caller_stat(&f->process, f->fd, &its) &&
           its.st_dev == own.st_dev && its.st_ino == own.st_ino;
}

static void *fill(void *filler)
{
    struct filler *f = filler;

    snapshot_end(f->snapshot, is_still_open, f);
    f->list->n_filling--;
    free(f);
    return NULL;
}

/* Starts a thread that copies the rest, and ends the snapshot. */
static bool start_filler(const struct reader *r, struct snapshot *snapshot)
{
    struct filler *f = malloc(sizeof *f);
    pthread_t thread;

    if (f == NULL) {
        return false;
    }
    *f = (struct filler){r->list, snapshot, {.thread = caller_process(r->caller)}, r->fd};
    r->list->n_filling++;
    if (thread_begin(&thread, fill, f) != 0) {
        r->list->n_filling--;
        free(f);
        return false;
    }
    pthread_detach(thread);
    return true;
}

/* ---- opening ---- */

static int64_t give_snapshot(const struct reader *r)
{
    /* An archiver whose stat() dust does not see has taken the size of the member's own file. The library's opens have this flag. */
    bool pads = (r->flags & O_NOCTTY) == 0;
    struct snapshot *s;
    int64_t answer = -snapshot_begin(&r->list->settings.rules, r->path, SMALL_BYTES, pads, &s);

    if (answer == 0) {
        answer = hand_over(r, snapshot_descriptor(s), snapshot_is_finished(s) ? O_RDONLY : O_NO_ACCESS, 0);
    }
    if (answer < 0 || snapshot_is_finished(s)) {
        snapshot_end(s, NULL, NULL);
    } else if (!start_filler(r, s)) {
        snapshot_end(s, NULL, NULL);
        answer = -ENOMEM;
    }
    return answer;
}

static int64_t give_real_file(const struct reader *r, bool pins)
{
    int error = reader_update_file(r->list, r->path);

    return error != 0 ? -error : real_file_give(r->caller, r->path, r->fd, r->flags & O_CLOEXEC, pins);
}

int64_t reader_open(struct view_table *list, const struct caller *c, const char *path, int flags, bool may_be_sqlite)
{
    struct reader r = {.list = list, .caller = c, .flags = flags & ~MAY_BE_SQLITE_MARK};
    int64_t answer = descriptors_reserve(list->settings.filter, c, RANGE_PARTIAL);

    if (answer < 0) {
        return answer;
    }
    r.fd = (int)answer;
    r.flags |= may_be_sqlite ? MAY_BE_SQLITE_MARK : 0;
    snprintf(r.path, sizeof r.path, "%s", path);
    answer = give_snapshot(&r);
    if (answer < 0) {
        answer = give_real_file(&r, true);
    }
    if (answer < 0) {
        /* The number has been reserved in the caller already, and only the program could close it. */
        descriptors_vacate(c, r.fd);
    }
    return answer;
}

/* ---- later calls ---- */

/* A snapshot's path is that of a deleted file in the data directory. */
static bool cut_to_database(char *path)
{
    char *slash = strrchr(path, '/');
    size_t suffix = strlen(DATA_SUFFIX);

    if (slash == NULL || (size_t)(slash - path) <= suffix || strncmp(slash - suffix, DATA_SUFFIX, suffix) != 0) {
        return false;
    }
    *(slash - suffix) = '\0';
    return true;
}

/* Recognises a reader's descriptor by its number and its file, which is a database's real file or a marked snapshot,
 * and describes it in `out`. */
bool reader_identify(struct view_table *list, const struct caller *c, int fd, struct reader *out)
{
    struct stat st, real;

    if (filter_range_of(list->settings.filter, fd) != RANGE_PARTIAL || !caller_stat(c, fd, &st) ||
        !S_ISREG(st.st_mode)) {
        return false;
    }
    *out = (struct reader){.list = list, .caller = c, .fd = fd, .flags = caller_flags(c, fd), .status = st};
    out->is_snapshot = snapshot_is(&st);
    if (!caller_path_of(c, fd, out->path) || (out->is_snapshot && !cut_to_database(out->path))) {
        return false;
    }
    out->has_name =
        strlen(out->path) <= DATABASE_PATH_MAX && names_is_database(out->path) && stat(out->path, &real) == 0;
    if (!out->has_name) {
        return out->is_snapshot; /* an open file keeps its content when its name goes */
    }
    return out->is_snapshot || (real.st_dev == st.st_dev && real.st_ino == st.st_ino && !caller_has_dust(c));
}

bool reader_may_be_sqlite(const struct reader *r)
{
    return r->has_name && (r->flags & MAY_BE_SQLITE_MARK) != 0;
}

bool reader_reads_counter(const struct caller *c)
{
    return c->call == SYS_pread64 && c->args[3] == AT_COUNTER && c->args[2] == COUNTER_READ_BYTES;
}

/* Answers a read of the first bytes. Only the kernel can advance an offset, so a read() leaves a new descriptor behind. */
static int64_t read_first_bytes(const struct reader *r, int snapshot, uint64_t offset)
{
    const struct caller *c = r->caller;
    char *bytes = malloc(SNAPSHOT_FIRST_BYTES);
    int64_t n = bytes != NULL ? pread(snapshot, bytes, c->args[2], (off_t)offset) : -1;

    if (n < 0 || !caller_write(c, c->args[1], bytes, (size_t)n)) {
        n = -errno;
    } else if (c->call == SYS_read && hand_over(r, snapshot, O_NO_ACCESS, offset + (uint64_t)n) < 0) {
        n = -EIO;
    }
    free(bytes);
    return n;
}

/* Answers a call on a descriptor that allows no reading yet. */
static int64_t read_unfinished(const struct reader *r, int snapshot, uint64_t position)
{
    const struct caller *c = r->caller;
    uint64_t offset = c->call == SYS_pread64 ? c->args[3] : position;
    int64_t answer;

    if ((c->call == SYS_read || c->call == SYS_pread64) && offset < SNAPSHOT_FIRST_BYTES &&
        c->args[2] <= SNAPSHOT_FIRST_BYTES - offset) {
        return read_first_bytes(r, snapshot, offset);
    }
    answer = -snapshot_await(snapshot);
    if (answer == 0) {
        answer = hand_over(r, snapshot, O_RDONLY, position);
    }
    return answer < 0 ? answer : ANSWER_PASS;
}

int64_t reader_read(struct reader *r)
{
    uint64_t position;
    int witness, snapshot;
    int64_t answer;

    if ((r->flags & O_ACCMODE) != O_NO_ACCESS || !r->is_snapshot) {
        return ANSWER_PASS;
    }

    /* The caller may have become a user who cannot open the file itself. */
    witness = caller_open_descriptor(r->caller, r->fd, O_PATH);
    snapshot = witness >= 0 ? fd_reopen(witness, O_RDONLY | O_NOATIME) : -1;
    answer =
        snapshot >= 0 && caller_offset(r->caller, r->fd, &position) ? read_unfinished(r, snapshot, position) : -EIO;
    fd_close(snapshot);
    fd_close(witness);
    return answer;
}

int64_t reader_lock(const struct reader *r, bool is_sqlites)
{
    uint64_t position = 0;

    if (!r->is_snapshot) {
        return !is_sqlites || reader_update_file(r->list, r->path) == 0 ? ANSWER_PASS : -EAGAIN;
    }

    /* A reader that has begun to copy keeps its version. Having a snapshot does not entitle it to read a newer one. */
    if (!r->has_name || (!is_sqlites && caller_offset(r->caller, r->fd, &position) && position != 0)) {
        return ANSWER_PASS;
    }
    if (!caller_may_read(r->caller, r->path)) {
        return -EACCES;
    }
    return give_real_file(r, false) >= 0 ? ANSWER_PASS : -EAGAIN;
}
