#include "tools/dust/run/former_expiry.h"

#include <ctype.h>
#include <errno.h>
#include <stdlib.h>

#include "raft/identity/database_name.h"
#include "raft/identity/placement_lock.h"
#include "tools/dust/common/former_content.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/context.h"
#include "vfs/paths/former_databases.h"
#include "vfs/util/array.h"
#include "vfs/util/text_match.h"
#include "vfs/util/thread.h"
#include "vfs/util/tree.h"

#define DAY_S ((time_t)24 * 60 * 60)
#define IN_USE_S 120 /* after its minute has begun, a directory may still get files */
#define FLOOR_BYTES ((int64_t)32 << 20)
#define DEPTH_MAX 128U
#define N_KINDS 65521U
#define LOOK_MS 1000
#define REST_FACTOR 200 /* times the processor time of the last trim */
#define SHORT_REST_FACTOR 10

struct kept {
    ino_t inode;
    unsigned kind;
    int64_t bytes, written_ns, gone_ns, outdated_bytes;
};

struct trim {
    const char *first;
    time_t now, minute;
    struct kept *files;
    size_t n, capacity;
    int64_t bytes, largest_bytes;
    bool has_chosen; /* `files` are then those that have to go, by inode */
};

/* ---- choosing ---- */

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

static int by_inode(const void *a, const void *b)
{
    return COMPARE(((const struct kept *)a)->inode, ((const struct kept *)b)->inode);
}

static int last_written_first(const void *a, const void *b)
{
    return COMPARE(((const struct kept *)b)->written_ns, ((const struct kept *)a)->written_ns);
}

static int last_gone_first(const void *a, const void *b)
{
    return COMPARE(((const struct kept *)b)->gone_ns, ((const struct kept *)a)->gone_ns);
}

static int least_wanted_first(const void *left, const void *right)
{
    const struct kept *a = left, *b = right;

    if (a->outdated_bytes != b->outdated_bytes) {
        return COMPARE(b->outdated_bytes, a->outdated_bytes);
    }
    return COMPARE(a->gone_ns - a->written_ns, b->gone_ns - b->written_ns);
}

/* Goes back in time, and adds up what has been written of each kind. Without memory, nothing counts as outdated. */
static void find_outdated(struct kept *files, size_t n)
{
    struct kept *written = malloc(n * sizeof *written);
    int64_t *sums = calloc(N_KINDS, sizeof *sums);

    if (written != NULL && sums != NULL) {
        memcpy(written, files, n * sizeof *written);
        qsort(written, n, sizeof *written, last_written_first);
        qsort(files, n, sizeof *files, last_gone_first);
        for (struct kept *f = files, *next = written; f < files + n; f++) {
            for (; next < written + n && next->written_ns > f->gone_ns; next++) {
                sums[next->kind] += next->bytes;
            }
            f->outdated_bytes = f->gone_ns - f->written_ns < DAY_S * NS_PER_S ? sums[f->kind] : 0;
        }
    }
    free(written);
    free(sums);
}

/* Reduces the list to the files that have to go. One that still fits stays, so small ones are not lost in vain before
 * a large one. */
static void choose(struct trim *t, int64_t limit)
{
    find_outdated(t->files, t->n);
    qsort(t->files, t->n, sizeof *t->files, least_wanted_first);
    for (size_t i = t->n; i > 0; i--) {
        if (t->files[i - 1].bytes <= limit) {
            limit -= t->files[i - 1].bytes;
            t->n--;
            t->files[i - 1] = t->files[t->n];
        }
    }
    qsort(t->files, t->n, sizeof *t->files, by_inode);
    t->has_chosen = true;
}

/* ---- trimming ---- */

/* Continues the hash of a directory with those words of a name that have no digit. */
static unsigned kind_of(unsigned kind, const char *name)
{
    while (*name != '\0') {
        unsigned with_word = kind;
        bool has_digit = false;

        for (; *name != '\0' && !ispunct((unsigned char)*name); name++) {
            with_word = (with_word * 257 + (unsigned char)*name) % N_KINDS;
            has_digit = has_digit || isdigit((unsigned char)*name);
        }
        kind = has_digit ? kind : with_word;
        name += *name != '\0';
    }
    return kind;
}

/* A database is written until it is dropped, so the file's creation counts if that is earlier. */
static int64_t first_written_ns(int directory, const char *name, const struct stat *st)
{
    struct statx more;
    bool has_birth =
        statx(directory, name, AT_SYMLINK_NOFOLLOW, STATX_BTIME, &more) == 0 && (more.stx_mask & STATX_BTIME) != 0;

    if (has_birth && more.stx_btime.tv_sec < st->st_mtime) {
        return more.stx_btime.tv_sec * NS_PER_S + more.stx_btime.tv_nsec;
    }
    return nanoseconds_of(st->st_mtim);
}

static void list_file(struct trim *t, const struct stat *st, int64_t written_ns, unsigned kind)
{
    struct kept f = {.inode = st->st_ino,
        .kind = kind,
        .bytes = st->st_size + FORMER_ENTRY_BYTES,
        .written_ns = written_ns,
        .gone_ns = nanoseconds_of(st->st_ctim)};

    if (f.written_ns < 0 || f.written_ns > f.gone_ns) { /* a program can set any time */
        f.written_ns = f.gone_ns;
    }
    if (!ARRAY_MAKE_ROOM(t->files, t->n, t->capacity, 1)) {
        return;
    }
    t->files[t->n++] = f;
    t->bytes += f.bytes;
    t->largest_bytes = f.bytes > t->largest_bytes ? f.bytes : t->largest_bytes;
}

static bool read_minute(const char *name, time_t *out)
{
    struct tm minute = {0};
    bool is_minute = strptime(name, FORMER_CONTENT_MINUTE, &minute) != NULL;

    *out = timegm(&minute);
    return is_minute;
}

/* Deletes the files that have expired or were chosen, and lists the others until then. It goes by descriptors, because
 * dust may be root in a directory of the program's user. */
// NOLINTNEXTLINE(misc-no-recursion): at most DEPTH_MAX deep
static void walk(struct trim *t, int parent, const char *name, unsigned depth, unsigned kind)
{
    DIR *stream = depth < DEPTH_MAX ? tree_open_at(parent, name, O_NOFOLLOW) : NULL;
    int fd = stream != NULL ? dirfd(stream) : -1;

    for (struct dir_reader d = {.stream = stream}; dir_read(&d, fd >= 0);) {
        bool is_kept = depth != 0 || read_minute(d.name, &t->minute);
        bool goes = t->now - t->minute > DAY_S + IN_USE_S;
        struct stat st;

        if (!is_kept || fstatat(fd, d.name, &st, AT_SYMLINK_NOFOLLOW) != 0) {
            continue;
        }
        if (S_ISDIR(st.st_mode)) {
            walk(t, fd, d.name, depth + 1, kind_of(kind, d.name));
            goes = t->now - t->minute > IN_USE_S; /* if it is empty */
        } else if (t->has_chosen) {
            goes = bsearch(&(struct kept){.inode = st.st_ino}, t->files, t->n, sizeof *t->files, by_inode) != NULL;
        } else if (!goes) {
            list_file(t, &st, first_written_ns(fd, d.name, &st), kind_of(kind, d.name));
        }
        if (goes && !former_content_is_paused(t->first)) {
            unlinkat(fd, d.name, S_ISDIR(st.st_mode) ? AT_REMOVEDIR : 0);
        }
    }
}

void former_expiry_trim(const char *first, const char *top, time_t now, int64_t room)
{
    char path[PATH_MAX + sizeof FORMER_CONTENT_DIR];
    struct trim t = {.first = first, .now = now};
    int64_t data_bytes, bound, limit;

    snprintf(path, sizeof path, "%s/" FORMER_CONTENT_DIR, top);
    walk(&t, AT_FDCWD, path, 0, 0);
    if (t.n == 0) {
        return;
    }

    /* A database may have come and gone between two measurements of the data. */
    data_bytes = former_content_largest_size(first);
    bound = FLOOR_BYTES + 2 * (data_bytes > t.largest_bytes ? data_bytes : t.largest_bytes);
    limit = data_bytes != 0 && bound < t.bytes + room ? bound : t.bytes + room;
    if (t.bytes > limit) {
        choose(&t, limit);
        walk(&t, AT_FDCWD, path, 0, 0);
    }
    free(t.files);
}

/* ---- collecting ---- */

/* Moves a complete copy among the former content. Returns 0 or an errno value. */
static int move_copy(const char *first, int directory, const char *file)
{
    const char *start = strchr(file, FORMER_SLASH);
    char name[NAME_MAX + 1], top[PATH_SIZE], path[PATH_MAX];
    int parent, error;

    snprintf(name, sizeof name, "%s", start != NULL ? start + 1 : "");
    for (char *slash = strchr(name, FORMER_SLASH); slash != NULL; slash = strchr(slash, FORMER_SLASH)) {
        *slash = '/';
    }
    if (database_name_check_path(name, strlen(name), NULL) != DUST_OK) { /* the program's user can write here */
        return EINVAL;
    }
    parent = former_content_place(names_directory_of(first, top), name, FORMER_VERSIONS_MAX, path);
    if (parent < 0) {
        return errno;
    }
    error = renameat(directory, file, parent, patterns_file_name(name)) == 0 ? 0 : errno;
    close(parent);
    return error;
}

static int is_copy(const struct dirent *d)
{
    return has_prefix(d->d_name, FORMER_PREFIX) || has_prefix(d->d_name, FORMER_PARTIAL_PREFIX);
}

static void collect_copy(const char *first, int directory, const char *file, time_t now)
{
    int lock = former_content_is_paused(first) ? -1 : former_databases_lock(first, LOCK_EX | LOCK_NB);
    bool is_partial = has_prefix(file, FORMER_PARTIAL_PREFIX);
    struct stat st;

    if (lock >= 0 && fstatat(directory, file, &st, AT_SYMLINK_NOFOLLOW) == 0) {
        int error = is_partial ? 0 : move_copy(first, directory, file);

        if (is_partial || error == ENOSPC || (error != 0 && now - st.st_ctime > DAY_S)) {
            unlinkat(directory, file, 0);
        }
    }
    placement_unlock(lock);
}

void former_expiry_collect(const char *first, time_t now)
{
    static pthread_mutex_t collecting = PTHREAD_MUTEX_INITIALIZER;
    int directory = open(DATA_FILE(first, DATA_OTHERS), O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC), n;
    struct dirent **copies = NULL;

    if (directory < 0) {
        return;
    }
    pthread_mutex_lock(&collecting);
    n = scandir(DATA_FILE(first, DATA_OTHERS), &copies, is_copy, alphasort);
    for (int i = 0; i < n; i++) {
        collect_copy(first, directory, copies[i]->d_name, now);
        free(copies[i]);
    }
    pthread_mutex_unlock(&collecting);
    free((void *)copies);
    close(directory);
}

/* ---- the thread ---- */

static struct {
    char first[PATH_SIZE];
    char tops[2 * PATH_SIZE + SYNC_LIST_SIZE]; /* a list of the directories that can have former content */
    bool is_started;
} expiry;

static void *work(void *unused)
{
    struct {
        uint64_t ended_ms, cost_ms;
    } last[2 + SYNC_DIRECTORIES_MAX] = {{0}};
    char top[PATH_MAX];

    for (;;) {
        const char *rest = expiry.tops;

        former_expiry_collect(expiry.first, time(NULL));
        for (size_t i = 0; i < sizeof last / sizeof last[0] && list_next(&rest, top); i++) {
            int64_t room = former_content_room(top), began_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID);

            if (clock_ms() - last[i].ended_ms >= last[i].cost_ms * (room < 0 ? SHORT_REST_FACTOR : REST_FACTOR)) {
                former_expiry_trim(expiry.first, top, time(NULL), room);
                last[i].cost_ms = (uint64_t)(clock_ns(CLOCK_THREAD_CPUTIME_ID) - began_ns) / 1000000;
                last[i].ended_ms = clock_ms();
            }
        }
        poll(NULL, 0, LOOK_MS);
    }
    return unused;
}

static void add_top(const char *top)
{
    size_t n = strlen(expiry.tops);

    if (!list_has(expiry.tops, top)) {
        snprintf(expiry.tops + n, sizeof expiry.tops - n, "%s\n", top);
    }
}

void former_expiry_start(const struct sync_settings *settings, const char *first)
{
    char beside[PATH_SIZE];
    pthread_t thread;

    if (expiry.is_started) {
        return;
    }
    snprintf(expiry.first, sizeof expiry.first, "%s", first);
    snprintf(expiry.tops, sizeof expiry.tops, "%s", settings->paths);
    add_top(settings->base);
    add_top(names_directory_of(first, beside));
    expiry.is_started = thread_begin(&thread, work, NULL) == 0;
    if (expiry.is_started) {
        pthread_detach(thread);
    }
}
