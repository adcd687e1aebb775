#include "tools/dust/run/view/descriptors.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <unistd.h>

#define PROBES 4
#define GAP_MAX 16 /* free numbers in a row, after which a search leaves a block */

static int vacant = -1;
static struct stat vacant_file;

/* How many of a range's numbers, from the top of a block, any process was ever given. A search need not go below them. */
static atomic_int depths[FILTER_BLOCKS_MAX][RANGES];

static void make_vacant(void)
{
    vacant = memfd_create("dust-closed", MFD_CLOEXEC);
    (void)fstat(vacant, &vacant_file);
}

static int vacant_descriptor(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, make_vacant);
    return vacant;
}

bool descriptors_vacate(const struct caller *c, int fd)
{
    return caller_give(c, vacant_descriptor(), fd, true) >= 0;
}

static bool is_free(const struct caller *c, int fd)
{
    struct stat st;

    if (!caller_stat(c, fd, &st)) {
        return errno == ENOENT;
    }
    return vacant_descriptor() >= 0 && st.st_dev == vacant_file.st_dev && st.st_ino == vacant_file.st_ino;
}

/* Returns whether the program's own descriptors have come close to the start of this block. */
static bool has_reached(const struct caller *c, int block)
{
    for (int i = 1; i <= PROBES; i++) {
        if (!is_free(c, block - i)) {
            return true;
        }
    }
    return false;
}

/* The highest number of the range in a block. It may be below the block. */
static int top_of(const struct filter *f, int block, enum range range)
{
    int end = block + f->block_size < f->limit ? block + f->block_size : f->limit;

    return (end - 1 - (int)range) / RANGES * RANGES + (int)range;
}

/* Finds a free number of the range, and puts a copy of `own` there. Returns an answer. */
static int64_t give(const struct filter *f, const struct caller *c, int own, enum range range)
{
    /* The first pass tries only the blocks that the program has not reached. The second tries all, in reverse order. */
    for (int i = 0; i < 2 * f->n_blocks; i++) {
        int index = i < f->n_blocks ? i : 2 * f->n_blocks - 1 - i, block = f->blocks[index];

        if (i < f->n_blocks && has_reached(c, block)) {
            continue;
        }
        for (int fd = top_of(f, block, range), depth = 1; fd >= block; fd -= RANGES, depth++) {
            if (!is_free(c, fd)) {
                continue;
            }
            if (depth > depths[index][range]) {
                depths[index][range] = depth;
            }
            return caller_give(c, own, fd, true);
        }
    }
    return -EMFILE;
}

int64_t descriptors_give(const struct filter *f, const struct caller *c, int own, enum range range)
{
    static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER; /* two calls must not choose the same number */
    int64_t answer;

    pthread_mutex_lock(&mutex);
    answer = give(f, c, own, range);
    pthread_mutex_unlock(&mutex);
    return answer;
}

int64_t descriptors_reserve(const struct filter *f, const struct caller *c, enum range range)
{
    int own = eventfd(0, EFD_CLOEXEC);
    int64_t answer;

    if (own < 0) {
        return -errno;
    }
    answer = descriptors_give(f, c, own, range);
    close(own);
    return answer;
}

/* Counts the caller's descriptors of one file, by looking at the range's numbers in each block through /proc. */
unsigned descriptors_count(const struct filter *f, const struct caller *c, int own, enum range range, unsigned most)
{
    struct stat file, st;
    unsigned count = 0;

    if (fstat(own, &file) != 0) {
        return most;
    }

    /* Numbers are given from the top of a block, so a long gap is taken to mean that no more follow. */
    for (int i = 0; i < f->n_blocks; i++) {
        int top = top_of(f, f->blocks[i], range), end = top - depths[i][range] * RANGES;

        for (int fd = top, gap = 0; fd > end && gap < GAP_MAX; fd -= RANGES) {
            bool is_open = caller_stat(c, fd, &st);

            gap = is_open ? 0 : gap + 1;
            count += is_open && st.st_ino == file.st_ino && st.st_dev == file.st_dev;
            if (count == most || (!is_open && errno != ENOENT)) {
                return most;
            }
        }
    }
    return count;
}
