#include "vfs/util/scratch.h"

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "vfs/util/fd.h"
#include "vfs/util/path.h"
#include "vfs/util/thread.h"

#ifndef MADV_POPULATE_WRITE
#define MADV_POPULATE_WRITE 23 /* Linux 5.14 */
#endif

#define ALIGNMENT ((size_t)16)
#define POPULATE_BYTES ((size_t)256 << 10) /* a multiple of every page size */
#define NAME_TRIES 8

struct scratch_extent {
    struct scratch_extent *older;
    uint8_t *base;
    size_t size, used, populated;
    size_t n_pieces; /* taken, and not given back */
    pid_t pid;
    bool is_file;
};

static size_t round_up(size_t n, size_t unit)
{
    return (n + unit - 1) / unit * unit;
}

static int disk_is_full(const char *dir, struct err *e)
{
    return err_set(e, DUST_FULL,
        "the disk has no space for the temporary files of a large transaction in %.200s: free some space, or use "
        "smaller transactions",
        dir);
}

/* Creates a file and removes its name, for a file system without O_TMPFILE. Processes that do this at once may unlink
 * each other's files, which is what each of them wants anyway. */
static int open_and_unlink(const char *dir)
{
    char path[PATH_SIZE];
    int fd = -1, error = EEXIST;

    if (snprintf(path, sizeof path, "%s/scratch", dir) >= (int)sizeof path) {
        errno = ENAMETOOLONG;
        return -1;
    }
    for (int i = 0; i < NAME_TRIES && error == EEXIST; i++) {
        fd = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
        error = fd < 0 ? errno : 0;
        unlink(path);
    }
    errno = error;
    return fd;
}

/* Backs an extent with a new unnamed file. Returns 0 or an errno. */
static int map_file(struct scratch_extent *x, const char *dir)
{
    int fd = open(dir, O_RDWR | O_TMPFILE | O_EXCL | O_CLOEXEC, 0600), error;

    if (fd < 0 && (errno == EOPNOTSUPP || errno == EISDIR)) {
        fd = open_and_unlink(dir);
    }
    fd = fd_high(fd);
    if (fd < 0) {
        return errno;
    }

    /* Allocate the blocks now, so that a full disk is an error here, and no SIGBUS later. */
    do {
        error = posix_fallocate(fd, 0, (off_t)x->size);
    } while (error == EINTR);
    if (error == 0) {
        x->base = mmap(NULL, x->size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
        error = x->base == MAP_FAILED ? errno : 0;
    }
    close(fd);
    return error;
}

/* Makes an extent the newest, and keeps it out of forked children and core dumps. The previous one stops counting as
 * resident, but its data stays. */
static void push_extent(struct scratch *s, struct scratch_extent *x)
{
    madvise(x->base, x->size, MADV_DONTFORK);
    madvise(x->base, x->size, MADV_DONTDUMP);
    if (s->newest != NULL && s->newest->is_file) {
        madvise(s->newest->base, s->newest->size, MADV_DONTNEED);
    }
    x->older = s->newest;
    s->newest = x;
}

/* Adds an extent of at least n bytes: a mapped file if possible, and otherwise anonymous memory. */
static int add_extent(struct scratch *s, const char *dir, size_t n, struct err *e)
{
    struct scratch_extent *x = malloc(sizeof *x);
    int error;

    if (x == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    *x = (struct scratch_extent){.size = round_up(n, SCRATCH_EXTENT_BYTES), .pid = getpid()};
    error = map_file(x, dir);

    /* A full disk is reported. Only other failures, such as a read-only directory, fall back on memory. */
    if (error == ENOSPC || error == EDQUOT) {
        free(x);
        return disk_is_full(dir, e);
    }
    x->is_file = error == 0;
    if (!x->is_file) {
        x->base = mmap(NULL, x->size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    }
    if (x->base == MAP_FAILED) {
        free(x);
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    push_extent(s, x);
    return DUST_OK;
}

const void *scratch_map(struct scratch *s, int fd, size_t n)
{
    struct scratch_extent *x = malloc(sizeof *x);
    void *base = x != NULL ? mmap(NULL, n, PROT_READ, MAP_SHARED, fd, 0) : MAP_FAILED;

    if (base == MAP_FAILED) {
        free(x);
        return NULL;
    }
    *x = (struct scratch_extent){.base = base, .size = n, .used = n, .pid = getpid(), .is_file = true};
    push_extent(s, x);
    return base;
}

/* Maps the pages of an extent up to `end`. Returns false if the disk has no room for them. One call is cheaper than a
 * fault for each page. It also returns EFAULT where a write would raise SIGBUS, as on a full copy-on-write file system
 * that ignores the allocation. Older kernels refuse the call, and the pages fault one by one. */
static bool populate(struct scratch_extent *x, size_t end)
{
    if (!x->is_file || end <= x->populated) {
        return true;
    }
    end = round_up(end, POPULATE_BYTES);
    end = end < x->size ? end : x->size;
    if (madvise(x->base + x->populated, end - x->populated, MADV_POPULATE_WRITE) != 0 && errno == EFAULT) {
        return false;
    }
    x->populated = end;
    return true;
}

static bool has_room(const struct scratch *s, size_t n)
{
    return s->newest != NULL && n <= s->newest->size - s->newest->used;
}

int scratch_take(struct scratch *s, const char *dir, size_t n, void **out, struct err *e)
{
    int rv = has_room(s, n) ? DUST_OK : add_extent(s, dir, n, e);
    struct scratch_extent *x = s->newest;

    if (rv != DUST_OK) {
        return rv;
    }
    if (!populate(x, x->used + n)) {
        return disk_is_full(dir, e);
    }
    *out = x->base + x->used;
    x->used += round_up(n, ALIGNMENT);
    x->n_pieces++;
    return DUST_OK;
}

void scratch_give_back(struct scratch *s, const void *piece)
{
    struct scratch_extent **at = &s->newest, *x;

    while ((uintptr_t)piece - (uintptr_t)(*at)->base >= (*at)->size) {
        at = &(*at)->older;
    }
    x = *at;
    if (--x->n_pieces == 0) {
        *at = x->older;
        x->older = NULL;
        scratch_free_in_background(&(struct scratch){x});
    }
}

bool scratch_is_lost(const struct scratch *s)
{
    return s->newest != NULL && s->newest->pid != getpid();
}

void scratch_merge(struct scratch *to, struct scratch *from)
{
    while (from->newest != NULL) {
        struct scratch_extent *x = from->newest;

        from->newest = x->older;
        x->older = to->newest;
        to->newest = x;
    }
}

static void *free_extents(void *newest)
{
    for (struct scratch_extent *x = newest, *older; x != NULL; x = older) {
        older = x->older;
        if (x->pid == getpid()) { /* a child may have something else at that address */
            munmap(x->base, x->size);
        }
        free(x);
    }
    return NULL;
}

void scratch_free(struct scratch *s)
{
    free_extents(s->newest);
    s->newest = NULL;
}

void scratch_free_in_background(struct scratch *s)
{
    pthread_t thread;

    if (s->newest != NULL && s->newest->is_file && thread_begin(&thread, free_extents, s->newest) == 0) {
        pthread_detach(thread);
        s->newest = NULL;
    }
    scratch_free(s);
}
