/* snapshot - a plain, unnamed copy of one version of a database, for a program that reads its file without SQLite.
 *
 * The version is the newest one at the open. A small database is copied before the open returns. Of a large one only the first bytes
 * are, so that a look at its header stays cheap. The version stays pinned while the rest is copied in the background, and that ends
 * early if the reader closes the file. Meanwhile the reader's descriptor allows no reading, so that a call which dust does not see
 * fails, and never finds a hole. The first call beyond the first bytes waits, and gets a readable descriptor of the same file.
 *
 *   unfinished ──all is copied──▶ finished
 *   unfinished ──a failure, the writer's death, or the reader has gone──▶ unfinished for good: reads fail with EIO
 *
 * Invariants
 *   - The file has its final size from the start, and snapshot_time does not change.
 *   - The writer holds flock() on it until it has finished or given up. Only the mode says which.
 *
 * Without room for a copy, the reader gets the member's own file with snapshot_pin_file. Results are 0 or an errno value. The inline
 * functions are for the preloaded libraries too. Any thread. */
#ifndef DUST_TOOLS_DATABASE_FILE_SNAPSHOT_H
#define DUST_TOOLS_DATABASE_FILE_SNAPSHOT_H

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/run/database_file/rules.h"
#include "vfs/format/lockpage.h"

#define SNAPSHOT_MARK S_ISVTX       /* in the mode */
#define SNAPSHOT_UNFINISHED S_IXUSR /* likewise */
#define SNAPSHOT_FIRST_BYTES 131072 /* the largest buffer with which a language's library looks at a header */
#define O_NO_ACCESS O_ACCMODE       /* Linux's access mode for neither reading nor writing */

struct snapshot;

/* Pins the newest version, and copies all of it if it has at most `small_bytes`. With `pads`, it is no shorter than the member's own
 * file. *out is to be ended after a failure too. */
int snapshot_begin(
    const struct file_rules *rules, const char *path, off_t small_bytes, bool pads, struct snapshot **out);
int snapshot_descriptor(const struct snapshot *s);
bool snapshot_is_finished(const struct snapshot *s);

/* Copies the rest for as long as `is_wanted`, which may be NULL for never, says so. Then it frees `s`. */
void snapshot_end(struct snapshot *s, bool (*is_wanted)(void *ctx, int fd), void *ctx);

static inline bool snapshot_is(const struct stat *st)
{
    return S_ISREG(st->st_mode) && st->st_nlink == 0 && (st->st_mode & SNAPSHOT_MARK) != 0;
}

/* The version's time. Writing the rest changes the file's own, so its access time stands in until then. */
static inline struct timespec snapshot_time(const struct stat *st)
{
    return (st->st_mode & SNAPSHOT_UNFINISHED) != 0 ? st->st_atim : st->st_mtim;
}

/* Waits for the writer. `fd` is readable. */
static inline int snapshot_await(int fd)
{
    struct stat st;

    while (syscall(SYS_flock, fd, LOCK_SH) != 0 && errno == EINTR) {
    }
    return fstat(fd, &st) == 0 && (st.st_mode & SNAPSHOT_UNFINISHED) == 0 ? 0 : EIO;
}

/* Takes SQLite's read lock (F_RDLCK) on a member's own file, or releases it. It keeps checkpoints out until the last close. */
static inline int snapshot_pin_file(int fd, short type)
{
    struct flock lock = {.l_type = type, .l_start = LOCK_BYTE + 2, .l_len = 510};

    return syscall(SYS_fcntl, fd, F_OFD_SETLKW, &lock) == 0 ? 0 : errno;
}

#endif
