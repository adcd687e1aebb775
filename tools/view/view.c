/* A view's life, and which mode handles each of the program's calls. See view.h. */
#include "tools/view/view.h"

#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tools/view/byte_lock.h"
#include "tools/view/view_impl.h"
#include "vfs/util/clock.h"
#include "vfs/util/data_dir.h"
#include "vfs/util/thread.h"

#define READS_PER_SIGN 2048U

#define LOCK_BYTE_LENT (LOCK_BYTE_SHARED + LOCK_BYTES_SHARED) /* the first byte after SQLite's locks */
#define TICK_MS 40U
#define GATHER_MS 2 /* after a commit, so that a busy cluster's commits are shown many at a time */

/* ---- following the member ---- */

static void *follow(void *arg)
{
    struct view *v = arg;
    uint64_t index = 0;
    struct err e;

    while (!v->is_closing) {
        uint64_t before = index;
        int rv = member_api->wait(v->watcher.f, &index, TICK_MS, &e);

        if (rv != DUST_OK || index != before) {
            poll(NULL, 0, rv == DUST_OK ? GATHER_MS : (int)TICK_MS);
        }
        pthread_mutex_lock(&v->mutex);
        if (v->state == VIEW_KEPT && clock_ms() >= v->kept_until_ms) {
            view_end(v, false);
        }
        if (v->is_wal) {
            wal_mode_tick(v, index == before);
        } else {
            rollback_mode_tick(v);
        }
        pthread_mutex_unlock(&v->mutex);
    }
    return NULL;
}

/* SQLite finds that the WAL has changed while it took its lock, and tries again. That try must not move the view too. */
void view_catch_up(struct view *v, pid_t thread)
{
    pthread_mutex_lock(&v->mutex);
    /* Another process is closing its connection. It is refused the lock, and says so at once unless it has died. */
    while (v->is_wal && clock_ms() < v->frozen_until_ms && !member_api->is_newest(v->shown)) {
        pthread_mutex_unlock(&v->mutex);
        poll(NULL, 0, 1);
        pthread_mutex_lock(&v->mutex);
    }
    if (v->catching_up == thread) {
        v->catching_up = 0;
    } else if (v->is_wal && !member_api->is_newest(v->shown) && wal_mode_catch_up(v)) {
        v->catching_up = thread;
    }
    pthread_mutex_unlock(&v->mutex);
}

/* ---- life ---- */

/* The WAL and the journal may be as large as a transaction, so they are on the member's disk. */
static int open_scratch(const char *path)
{
    int fd = open(DATA_DIR(path), O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);

    return fd >= 0 || errno == ENOSPC ? fd : memfd_create("dust-scratch", MFD_CLOEXEC);
}

/* It is sealed, so a write that the filter does not trap fails. */
static int open_empty_file(void)
{
    int fd = memfd_create("dust-database", MFD_CLOEXEC | MFD_ALLOW_SEALING);

    if (fd >= 0 && fcntl(fd, F_ADD_SEALS, F_SEAL_WRITE | F_SEAL_GROW) != 0) {
        close(fd);
        return -1;
    }
    return fd;
}

static int open_files(struct view *v, uint64_t token, struct err *e)
{
    int error, rv = member_file_open(&v->watcher, v->path, e);

    for (int i = 0; i < VIEW_PINS && rv == DUST_OK; i++) {
        rv = member_file_open(&v->pins[i], v->path, e);
        if (rv == DUST_OK) {
            member_api->set_token(v->pins[i].f, token);
        }
    }
    if (rv != DUST_OK) {
        return rv;
    }
    if (member_api->confirms_reads(v->watcher.f)) {
        return err_set(e, DUST_REFUSED,
            "a program with its own SQLite can read only at the consistency `local`. Add --consistency local");
    }
    error = wal_index_open(&v->index);
    for (int i = 0; i < VIEW_FILES && error == 0; i++) {
        v->fds[i] = i == VIEW_INDEX ? v->index.fd : i == VIEW_DATABASE ? open_empty_file() : open_scratch(v->path);
        error = v->fds[i] < 0 ? errno : 0;
    }
    return error == 0 ? DUST_OK : err_sys(e, error, "cannot create the program's private files");
}

static int start(struct view *v, struct err *e)
{
    int rv = member_api->pin(v->pins[0].f, e);

    if (rv != DUST_OK) {
        return rv;
    }
    view_set_shown(v, v->pins[0].f);
    if (view_measure(v->shown, &v->page_size) == 0) {
        return err_set(e, DUST_IO, "cannot read the first page of the database");
    }
    wal_mode_start(v);
    v->has_follower = thread_begin(&v->follower, follow, v) == 0;
    return v->has_follower ? DUST_OK : err_set(e, DUST_NOMEM, "cannot start a thread");
}

int view_open(struct view **out, const char *path, uint64_t token, struct err *e)
{
    struct view *v = calloc(1, sizeof *v);
    int rv;

    if (v == NULL || (v->path = strdup(path)) == NULL) {
        free(v);
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    pthread_mutex_init(&v->mutex, NULL);
    pthread_mutex_init(&v->base_mutex, NULL);
    rv = open_files(v, token, e);
    rv = rv == DUST_OK ? start(v, e) : rv;
    if (rv != DUST_OK) {
        view_close(v);
    }
    *out = rv == DUST_OK ? v : NULL;
    return rv;
}

/* The lock belongs to the open file, so the kernel releases it with the program's last copy of the descriptor. */
bool view_lend(int fd)
{
    return byte_lock(fd, F_RDLCK, LOCK_BYTE_LENT, 1);
}

bool view_is_lent(const struct view *v)
{
    return byte_lock_conflicts(v->fds[VIEW_DATABASE], F_WRLCK, LOCK_BYTE_LENT, 1);
}

void view_begin_closing(struct view *v)
{
    v->is_closing = true;
}

void view_close(struct view *v)
{
    view_begin_closing(v);
    if (v->has_follower) {
        pthread_join(v->follower, NULL);
        rollback_mode_abandon(v);
    }
    for (int i = 0; i < VIEW_PINS; i++) {
        member_file_close(&v->pins[i]);
    }
    member_file_close(&v->watcher);
    for (int i = 0; i < VIEW_FILES; i++) {
        if (i != VIEW_INDEX && v->fds[i] > 0) {
            close(v->fds[i]);
        }
    }
    wal_index_close(&v->index);
    pthread_mutex_destroy(&v->mutex);
    pthread_mutex_destroy(&v->base_mutex);
    free(v->path);
    free(v);
}

int view_descriptor(const struct view *v, enum view_file file)
{
    return v->fds[file];
}

/* ---- the program's calls ---- */

int view_lock(struct view *v, enum view_file file, const struct flock *lock)
{
    int error;

    pthread_mutex_lock(&v->mutex);
    if (file == VIEW_INDEX) {
        error = v->is_wal ? wal_mode_lock_index(v, lock) : 0;
    } else {
        error = v->is_wal ? wal_mode_lock_database(v, lock) : rollback_mode_lock(v, lock);
    }
    pthread_mutex_unlock(&v->mutex);
    return error;
}

/* With a rollback journal, a program that has written holds EXCLUSIVE, and reads its own pages back. */
static bool reads_own_writes(const struct view *v)
{
    return !v->is_wal && v->state == VIEW_WRITING && v->txn.has_written;
}

static int read_from(struct view *v, struct dfile *f, uint64_t size, uint8_t *out, size_t *n, uint64_t offset)
{
    struct err e;

    *n = offset >= size ? 0 : size - offset < *n ? (size_t)(size - offset) : *n;
    if (*n != 0 && member_api->read(f, out, *n, offset, &e) != DUST_OK) {
        return ESTALE; /* SQLite would report EIO as a malformed database */
    }
    view_show_header(v, out, *n, offset);
    return 0;
}

/* In WAL mode a read must not wait while a large commit of another member is being appended. */
/* Nothing tells the writer's reads from those of the program's other connections, so only many of them count as its work. */
static void count_read(struct view *v)
{
    if (++v->reads % READS_PER_SIGN != 0 || pthread_mutex_trylock(&v->mutex) != 0) {
        return;
    }
    if (v->state == VIEW_WRITING) {
        member_api->note_work(v->writer);
    }
    pthread_mutex_unlock(&v->mutex);
}

int view_read(struct view *v, uint8_t *out, size_t *n, uint64_t offset)
{
    int error = 0;
    bool is_wal;

    count_read(v);
    pthread_mutex_lock(&v->base_mutex);
    is_wal = v->is_wal;
    error = is_wal ? read_from(v, v->base, v->base_size, out, n, offset) : 0;
    pthread_mutex_unlock(&v->base_mutex);
    if (is_wal) {
        return error;
    }
    pthread_mutex_lock(&v->mutex);
    pthread_mutex_lock(&v->base_mutex);
    if (reads_own_writes(v)) {
        error = read_from(v, v->writer, v->txn.size, out, n, offset);
        if (v->txn.has_header && offset < HEADER_SIZE) {
            memcpy(out, v->txn.header + offset, *n < HEADER_SIZE - offset ? *n : (size_t)(HEADER_SIZE - offset));
        }
    } else {
        error = read_from(v, v->base, v->base_size, out, n, offset);
    }
    pthread_mutex_unlock(&v->base_mutex);
    pthread_mutex_unlock(&v->mutex);
    return error;
}

uint64_t view_size(struct view *v)
{
    uint64_t size;

    pthread_mutex_lock(&v->mutex);
    size = reads_own_writes(v) ? v->txn.size : v->base_size;
    pthread_mutex_unlock(&v->mutex);
    return size;
}

/* A journal that is kept ends with a header of zeros. */
static int write_journal(struct view *v, const uint8_t *bytes, size_t n, uint64_t offset)
{
    int error = offset == 0 && n > 0 && bytes[0] == 0 ? rollback_mode_finish(v) : 0;

    v->txn.has_journal = true;
    return error == 0 ? write_whole(v->fds[VIEW_JOURNAL], bytes, n, offset) : error;
}

int view_write(struct view *v, enum view_file file, const uint8_t *bytes, size_t n, uint64_t offset)
{
    int error;

    pthread_mutex_lock(&v->mutex);
    if (v->state == VIEW_WRITING) {
        member_api->note_work(v->writer);
    }
    error = file == VIEW_DATABASE  ? rollback_mode_write(v, bytes, n, offset)
            : file == VIEW_JOURNAL ? write_journal(v, bytes, n, offset)
            : v->is_wal            ? wal_mode_write(v, bytes, n, offset)
                                   : EIO;
    pthread_mutex_unlock(&v->mutex);
    return error;
}

/* The WAL is truncated only by the view, which knows what is still needed. */
int view_truncate(struct view *v, enum view_file file, uint64_t size)
{
    int error = 0;

    pthread_mutex_lock(&v->mutex);
    if (file == VIEW_JOURNAL) {
        error = rollback_mode_finish(v);
        error = error == 0 && ftruncate(v->fds[VIEW_JOURNAL], (off_t)size) != 0 ? errno : error;
    } else if (file == VIEW_DATABASE && reads_own_writes(v)) {
        v->txn.size = size;
    }
    pthread_mutex_unlock(&v->mutex);
    return error;
}

int view_sync(struct view *v, enum view_file file)
{
    int error;

    pthread_mutex_lock(&v->mutex);
    error = file == VIEW_DATABASE ? rollback_mode_finish(v) : 0;
    pthread_mutex_unlock(&v->mutex);
    return error;
}

int view_remove(struct view *v, enum view_file file)
{
    return file == VIEW_JOURNAL ? view_truncate(v, file, 0) : 0;
}
