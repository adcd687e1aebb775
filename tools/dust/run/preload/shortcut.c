#include "tools/dust/run/preload/shortcut.h"

#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "tools/dust/run/view/range.h"
#include "tools/dust/run/view/sqlite_file.h"
#include "tools/dust/run/view/status_page.h"
#include "vfs/store/read_lease.h"
#include "vfs/util/bytes.h"

#define ENTRIES 4096U
#define MAPPED_BYTES 4096U
#define LINK_PREFIX "/proc/self/fd/"
#define LINK_SIZE (sizeof LINK_PREFIX + 10)

/* What is known of a descriptor. Its mappings are replaced, but never removed. */
struct entry {
    atomic_flag is_in_use; /* a thread that finds it so takes the usual way */
    _Atomic int fd;
    dev_t device; /* of the private file whose status page is mapped */
    ino_t inode;
    uint32_t epoch; /* of the store that is mapped; 0: none is */
    void *status_page, *store;
};

static struct entry entries[ENTRIES];
static int first_descriptor = INT_MAX;

/* A forked child shares its parent's open file descriptions, and must leave their locks alone. */
static void forget_descriptors(void)
{
    for (unsigned i = 0; i < ENTRIES; i++) {
        if (entries[i].fd != 0) {
            entries[i].fd = 0;
        }
    }
}

__attribute__((constructor)) static void begin(void)
{
    const char *text = getenv(FIRST_DESCRIPTOR_VARIABLE);
    int saved = errno;

    first_descriptor = text != NULL ? (int)strtol(text, NULL, 10) : INT_MAX;
    pthread_atfork(NULL, NULL, forget_descriptors);
    errno = saved;
}

/* Maps the status page or the store for reading. A new mapping takes the address of the old one. */
static bool map(int fd, int which, void **at)
{
    long shared = syscall(SYS_fcntl, fd, F_GET_SHARED, which);
    void *mapping;

    if (shared < 0) {
        return false;
    }
    mapping = mmap(*at, MAPPED_BYTES, PROT_READ, MAP_SHARED | (*at != NULL ? MAP_FIXED : 0), (int)shared, 0);
    syscall(SYS_close, shared);
    *at = mapping != MAP_FAILED ? mapping : NULL;
    return *at != NULL;
}

static struct entry *claim(int fd)
{
    struct entry *e = &entries[(unsigned)fd % ENTRIES];

    return fd >= first_descriptor && !atomic_flag_test_and_set_explicit(&e->is_in_use, memory_order_acquire) ? e : NULL;
}

static bool release(struct entry *e, int saved, bool is_done)
{
    atomic_flag_clear_explicit(&e->is_in_use, memory_order_release);
    errno = saved;
    return is_done;
}

static bool has_flag(const struct entry *e, uint32_t flag)
{
    return e->status_page != NULL && (((const struct status_page *)e->status_page)->flags & flag) != 0;
}

/* Makes the entry describe this descriptor, whose number may have been closed and used again. Returns false if it is
 * not a view's. */
static bool identify(struct entry *e, int fd, struct stat *st)
{
    /* A view's files are regular, and have no name. */
    if (syscall(SYS_newfstatat, fd, "", st, UNTRAPPED | AT_EMPTY_PATH) != 0 || !S_ISREG(st->st_mode) ||
        st->st_nlink != 0) {
        return false;
    }
    if (e->fd == fd && e->device == st->st_dev && e->inode == st->st_ino && has_flag(e, STATUS_PAGE_OPEN)) {
        return true;
    }
    e->epoch = 0;
    e->device = st->st_dev;
    e->inode = st->st_ino;
    e->fd = 0;
    if (!map(fd, SHARED_STATUS_PAGE, &e->status_page)) {
        return false;
    }
    e->fd = fd;
    return true;
}

/* Returns whether the view shows the member's newest version, so that a read need not be trapped (status_page.h). */
static bool is_current(struct entry *e, int fd)
{
    const struct status_page *b = e->status_page;
    uint64_t shown = b->shown;
    uint32_t epoch = b->epoch;

    /* The member has a new page store. Map it, and read both fields again, because they may have changed meanwhile. */
    if (shown != 0 && e->epoch != epoch) {
        e->epoch = map(fd, SHARED_STORE, &e->store) ? epoch : 0;
        shown = b->shown;
        epoch = b->epoch;
    }
    if (shown == 0 || e->epoch != epoch || e->store == NULL) {
        return false;
    }

    /* Without a read lease, the cluster may have commits that the store lacks. */
    if (b->lease_at != 0 && !read_lease_covers((const void *)((char *)e->store + b->lease_at))) {
        return false;
    }
    return *(_Atomic uint32_t *)(void *)((char *)e->store + b->ended_at) == 0 &&
           *(_Atomic uint64_t *)(void *)((char *)e->store + b->newest_at) == shown;
}

/* A connection locks WAL_LOCK_IN_USE before anything else in an index that it has opened. So what is known of the descriptor
 * holds until then, and a read needs no further system call. */
static bool passes_on_index(struct entry *e, int fd, const struct flock *lock)
{
    struct stat st;

    if (lock->l_start == WAL_LOCK_IN_USE && !identify(e, fd, &st)) {
        e->fd = 0;
    }
    return lock_is_on_read_marks(lock) && e->fd == fd && has_flag(e, STATUS_PAGE_OPEN) &&
           (lock->l_type != F_RDLCK || is_current(e, fd));
}

static bool passes_on_database(struct entry *e, int fd, const struct flock *lock)
{
    struct stat st;

    return lock->l_type != F_WRLCK && identify(e, fd, &st) && has_flag(e, STATUS_PAGE_ROLLBACK) && is_current(e, fd);
}

/* The view takes the descriptor's other locks on the same open file description (tools/dust/run/view/lockers.h). */
static bool lock_untrapped(int fd, struct flock lock)
{
    lock = lock_for_description(lock);
    return syscall(SYS_fcntl, fd, UNTRAPPED | F_OFD_SETLK, &lock) == 0;
}

/* A lock that fails may have met the view's own, which a trapped call waits for. */
bool shortcut_fcntl(int fd, int command, long argument)
{
    const struct flock *lock = (const struct flock *)argument; /* NOLINT(performance-no-int-to-ptr) */
    struct entry *e = command == F_SETLK && lock != NULL && range_by_number(fd) != RANGE_LOG ? claim(fd) : NULL;
    int saved = errno;
    bool passes;

    if (e == NULL && command == F_SETLK && fd >= first_descriptor) { /* another descriptor has the same entry */
        entries[(unsigned)fd % ENTRIES].fd = 0;
    }
    if (e == NULL) {
        return false;
    }
    passes = range_by_number(fd) == RANGE_INDEX ? passes_on_index(e, fd, lock) : passes_on_database(e, fd, lock);
    return release(e, saved, passes && lock_untrapped(fd, *lock));
}

/* Answers fstat() on a view's database without a trap, if the view has a rollback journal and is current. Only a view
 * that is current needs to see nothing of a reader. */
bool shortcut_fstat(int fd, void *out)
{
    struct entry *e = range_is_database(range_by_number(fd)) ? claim(fd) : NULL;
    struct stat *st = out;
    int saved = errno;

    if (e == NULL) {
        return false;
    }
    if (!identify(e, fd, st) || !has_flag(e, STATUS_PAGE_ROLLBACK) || !is_current(e, fd)) {
        return release(e, saved, false);
    }

    /* SQLite compares these with what it finds at the path, so they are those of the member's file. A writer's call is trapped, and gets the true device. */
    st->st_dev = ((const struct status_page *)e->status_page)->device + own_device_offset(fd);
    st->st_ino = ((const struct status_page *)e->status_page)->inode;
    st->st_nlink = 1;
    return release(e, saved, true);
}

bool shortcut_pread(int fd, void *out, size_t n, off_t offset, ssize_t *result)
{
    struct entry *e = range_by_number(fd) == RANGE_PARTIAL && n != HEADER_BYTES && offset >= 0 ? claim(fd) : NULL;
    int saved = errno;
    struct stat st;

    return e != NULL &&
           release(e, saved,
               identify(e, fd, &st) && has_flag(e, STATUS_PAGE_WHOLE) &&
                   (*result = syscall(SYS_preadv2, fd, &(struct iovec){out, n}, 1, offset, 0, UNTRAPPED)) >= 0);
}

/* ---- a writer's calls on the WAL ---- */

static bool is_wal(struct entry *e, int fd, struct stat *st)
{
    return identify(e, fd, st) && ((const struct status_page *)e->status_page)->wal_inode == st->st_ino;
}

/* A frame's header has the size of the database only in a commit frame. */
static bool is_commit_header(const uint8_t *header)
{
    return get_be32(header + sizeof(uint32_t)) != 0;
}

/* Returns whether a write to the WAL may go untrapped, which the first half of any frame may, and the second half of any
 * but a commit frame. */
static bool may_write_frame(struct entry *e, int fd, const void *bytes, size_t n, off_t offset)
{
    uint8_t header[WAL_FRAME_HEADER_BYTES];
    const struct status_page *status;
    uint32_t page_size;
    struct stat st;

    if (!is_wal(e, fd, &st)) {
        return false;
    }
    status = (const struct status_page *)e->status_page;
    page_size = status->frame_page_size;
    if (page_size == 0 || wal_leaves_gap(page_size, (uint64_t)offset, (uint64_t)st.st_size)) {
        return false;
    }
    if (wal_is_frame_header(page_size, n, (uint64_t)offset)) {
        return status->frame_order == FRAME_HEADER_FIRST || !is_commit_header(bytes);
    }
    if (n != page_size || !wal_is_at_page(page_size, (uint64_t)offset)) {
        return false;
    }
    if (status->frame_order == FRAME_PAGE_FIRST) {
        return true;
    }
    return syscall(SYS_pread64, fd, header, sizeof header, offset - (off_t)sizeof header) == sizeof header &&
           !is_commit_header(header);
}

/* Writes "/proc/self/fd/N". snprintf is not safe in a signal handler. */
static void format_link(int fd, char out[LINK_SIZE])
{
    size_t end = sizeof LINK_PREFIX - 1;

    memcpy(out, LINK_PREFIX, end);
    for (int rest = fd; rest != 0; rest /= 10) {
        end++;
    }
    out[end] = '\0';
    for (int rest = fd; rest != 0; rest /= 10) {
        out[--end] = (char)('0' + rest % 10);
    }
}

/* Writes to the WAL through a second descriptor, whose number the filter does not trap. The program's descriptor is
 * read-only, so that no commit can go unseen. The one for this write is closed at once, because the program would not
 * know to leave it alone. That releases no lock, since SQLite takes none on a WAL. */
static bool write_untrapped(int fd, const void *bytes, size_t n, off_t offset)
{
    char link[LINK_SIZE];
    bool is_written;
    long writable;

    format_link(fd, link);
    writable = syscall(SYS_openat, untrapped_directory(AT_FDCWD), link, (long)(O_WRONLY | O_CLOEXEC), 0L);
    if (writable < 0) {
        return false;
    }
    is_written = writable < first_descriptor && syscall(SYS_pwrite64, writable, bytes, n, offset) == (long)n;
    syscall(SYS_close, writable);
    return is_written;
}

bool shortcut_pwrite(int fd, const void *bytes, size_t n, off_t offset, ssize_t *result)
{
    struct entry *e = range_by_number(fd) == RANGE_LOG && offset >= 0 ? claim(fd) : NULL;
    int saved = errno;

    *result = (ssize_t)n;
    return e != NULL &&
           release(e, saved, may_write_frame(e, fd, bytes, n, offset) && write_untrapped(fd, bytes, n, offset));
}

/* The cluster has made the commit durable. The WAL is only the program's copy of it. */
bool shortcut_fsync(int fd)
{
    struct entry *e = range_by_number(fd) == RANGE_LOG ? claim(fd) : NULL;
    int saved = errno;
    struct stat st;

    return e != NULL && release(e, saved, is_wal(e, fd, &st));
}

bool shortcut_may_be_views(int fd)
{
    return fd >= first_descriptor && range_is_database(range_by_number(fd));
}
