/* The file is mapped by the feed and by its readers. The feed holds a lock on it, which ends with its process. The lock belongs
 * to the open file, so it also tells a reader in the same process that the feed runs.
 *
 * Nothing in the file is needed to make sense of the events. A text that is read while it is written is only garbled. */
#include "tools/dust/changes/feed/state.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/futex.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/archive/util/buffer.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/feed_files.h"
#include "vfs/paths/ownership.h"
#include "vfs/util/byte_lock.h"

#define FILE_SIZE 4096

struct shared {
    _Atomic uint32_t count; /* a futex */

    _Atomic uint64_t delivered;
    _Atomic uint32_t delivered_cluster;
    _Atomic uint32_t start_cluster;
    _Atomic uint64_t start;
    _Atomic char trouble[ERR_TEXT_MAX];

    /* These are zeros in a file of 0.8.0. */
    _Atomic uint64_t owed;
    _Atomic uint32_t owed_cluster;
    _Atomic uint64_t run_start;
};

_Static_assert(sizeof(struct shared) <= FILE_SIZE, "it has to fit");

struct feed_state {
    int fd;
    bool is_claimed;
    struct shared *shared;
};

void feed_state_close(struct feed_state *s)
{
    if (s == NULL) {
        return;
    }
    if (s->shared != NULL) {
        if (s->is_claimed) {
            /* Unlock before the signal, so that the readers that it wakes see that the feed has stopped. */
            fcntl(s->fd, F_OFD_SETLK, &(struct flock){.l_type = F_UNLCK, .l_len = 1});
            feed_state_signal(s);
        }
        munmap(s->shared, FILE_SIZE);
    }
    close(s->fd);
    free(s);
}

/* Maps the file. The feed first allocates its space, because a write to a mapping cannot fail gently. */
static int map(struct feed_state *s, const char *path, bool may_create, struct err *e)
{
    int errnum = may_create ? posix_fallocate(s->fd, 0, FILE_SIZE) : 0;
    struct stat st;
    void *at;

    if (errnum != 0 || fstat(s->fd, &st) != 0) {
        return err_sys(e, errnum != 0 ? errnum : errno, "cannot use %s", path);
    }
    if (st.st_size < FILE_SIZE) {
        return err_set(e, DUST_NOTFOUND, NO_FEED);
    }
    at = mmap(NULL, FILE_SIZE, PROT_READ | PROT_WRITE, MAP_SHARED, s->fd, 0);
    if (at == MAP_FAILED) {
        return err_sys(e, errno, "cannot map %s", path);
    }
    s->shared = at;
    return DUST_OK;
}

/* Opens and maps the state file of the member whose first database is at `first_path`. */
static int open_state(const char *first_path, bool may_create, struct feed_state **out, struct err *e)
{
    const char *path = DATA_FILE(first_path, FEED_STATE_FILE);
    int fd, rv;

    *out = NULL;
    fd = ownership_open(path, O_RDWR | O_CLOEXEC | O_NOFOLLOW | (may_create ? O_CREAT : 0));
    if (fd < 0 && errno == EACCES) {
        return err_set(e, DUST_REFUSED, "only a user who may write to %s may read its change feed", first_path);
    }
    if (fd < 0) {
        return errno == ENOENT && !may_create ? err_set(e, DUST_NOTFOUND, NO_FEED)
                                              : err_sys(e, errno, "cannot open %s", path);
    }
    *out = calloc(1, sizeof **out);
    if (*out == NULL) {
        close(fd);
        return out_of_memory(e);
    }
    (*out)->fd = fd;
    rv = map(*out, path, may_create, e);
    if (rv != DUST_OK) {
        feed_state_close(*out);
        *out = NULL;
    }
    return rv;
}

int feed_state_open(const char *first_path, struct feed_state **out, struct err *e)
{
    return open_state(first_path, false, out, e);
}

int feed_state_create(const char *first_path, struct feed_state **out, struct err *e)
{
    return open_state(first_path, true, out, e);
}

bool feed_state_claim(struct feed_state *s)
{
    s->is_claimed = fcntl(s->fd, F_OFD_SETLK, &(struct flock){.l_type = F_WRLCK, .l_len = 1}) == 0;
    return s->is_claimed;
}

bool feed_state_is_running(const struct feed_state *s)
{
    return byte_lock_is_seen(s->fd, F_RDLCK, 0, 1);
}

uint32_t feed_state_count(const struct feed_state *s)
{
    return atomic_load(&s->shared->count);
}

void feed_state_wait(const struct feed_state *s, uint32_t count, unsigned ms)
{
    const struct timespec limit = {ms / 1000, (long)(ms % 1000) * 1000000};

    syscall(SYS_futex, &s->shared->count, FUTEX_WAIT, count, &limit, NULL, 0);
}

void feed_state_signal(struct feed_state *s)
{
    atomic_fetch_add(&s->shared->count, 1);
    syscall(SYS_futex, &s->shared->count, FUTEX_WAKE, INT_MAX, NULL, NULL, 0);
}

void feed_state_set_trouble(struct feed_state *s, const char *text)
{
    size_t len = text != NULL ? strnlen(text, ERR_TEXT_MAX - 1) : 0;
    bool had_trouble = s->shared->trouble[0] != '\0';

    /* Write backwards, because the first byte tells a reader that there is a text. */
    s->shared->trouble[len] = '\0';
    while (len-- > 0) {
        s->shared->trouble[len] = text[len];
    }
    if (had_trouble != (text != NULL)) {
        feed_state_signal(s);
    }
}

bool feed_state_trouble(const struct feed_state *s, char out[ERR_TEXT_MAX])
{
    size_t i = 0;

    while (i < ERR_TEXT_MAX - 1 && (out[i] = s->shared->trouble[i]) != '\0') {
        i++;
    }
    out[i] = '\0';
    return i != 0;
}

uint64_t feed_state_delivered(const struct feed_state *s, uint32_t cluster)
{
    return s->shared->delivered_cluster == cluster ? s->shared->delivered : 0;
}

void feed_state_set_delivered(struct feed_state *s, uint32_t cluster, uint64_t index)
{
    s->shared->delivered = index;
    s->shared->delivered_cluster = cluster;
}

/* Lets the numbers outlast a loss of power. If that fails, they still outlast the process. */
static void flush(const struct feed_state *s)
{
    (void)msync(s->shared, FILE_SIZE, MS_SYNC);
}

uint64_t feed_state_webhook_start(struct feed_state *s, uint32_t cluster, uint64_t index)
{
    if (s->shared->start_cluster != cluster) {
        s->shared->start = index;
        s->shared->start_cluster = cluster;
        flush(s);
    }
    return s->shared->start;
}

void feed_state_lower_webhook_start(struct feed_state *s, uint32_t cluster, uint64_t index)
{
    if (s->shared->start_cluster == cluster && index < s->shared->start) {
        s->shared->start = index;
        flush(s);
    }
}

uint64_t feed_state_owed(const struct feed_state *s, uint32_t cluster)
{
    return s->shared->owed_cluster == cluster ? s->shared->owed : 0;
}

void feed_state_set_owed(struct feed_state *s, uint32_t cluster, uint64_t index)
{
    s->shared->owed = index;
    s->shared->owed_cluster = cluster;
    flush(s);
}

uint64_t feed_state_run_start(const struct feed_state *s)
{
    return s->shared->run_start;
}

void feed_state_set_run_start(struct feed_state *s, uint64_t index)
{
    s->shared->run_start = index;
}
