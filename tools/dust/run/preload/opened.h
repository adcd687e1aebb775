/* opened - the descriptors that a program has opened on a database's path by other means than SQLite.
 *
 * A member's own file lags behind the commits, has the header marker, and changes with each checkpoint. So a reader gets a
 * snapshot (tools/dust/run/database_file/snapshot.h), from the view or else from a helper.
 *
 *   open ──▶ snapshot
 *   inherited from a process outside dust ──the first read──▶ snapshot
 *   snapshot, if it was opened with O_RDWR ──ftruncate() to 0──▶ writing. Until then its writes fail.
 *   open for writing ──▶ writing (pending.h) ──close──▶ its result
 *
 * Failure cases
 *   - The helper cannot run, or the disk has no room: the reader gets the real file if that can be brought up to date, and else an
 *     error. It keeps checkpoints out until it is closed.
 *   - The descriptor is closed where this library does not see it: an entry counts only while its inode is the same.
 *     dust opens the real file too, so the program's descriptor of that has a tag.
 *   - A child of vfork() takes the snapshot, and so changes its parent's entry: the parent finds the tag, and has the real file again.
 *
 * The functions run between program_enter and program_leave, except opened_has. Results are 0 or an errno value. Any thread. */
#ifndef DUST_TOOLS_PRELOAD_OPENED_H
#define DUST_TOOLS_PRELOAD_OPENED_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <sys/stat.h>
#include <sys/types.h>

/* A bit for each descriptor that may have an entry, modulo 64. */
extern _Atomic unsigned long long opened_bits;

static inline bool opened_has(int fd)
{
    return (atomic_load_explicit(&opened_bits, memory_order_relaxed) >> ((unsigned)fd % 64) & 1) != 0 && fd >= 0;
}

/* `fd` is the view's snapshot of the database at `path`, or else its real file, which is then replaced. */
int opened_for_reading(int fd, const char *path, int flags);
bool opened_is_finished_snapshot(int fd);

/* The same for one that was inherited. It may only be there for its lock, so it stays until it is read. */
void opened_inherit(int fd, const char *path);

/* Makes an inherited descriptor readable, if it is of a helper's unfinished snapshot. */
void opened_finish_inherited(int fd);

/* `other` is a new duplicate of `fd`. */
void opened_duplicate(int fd, int other);

/* `path` is the database's if the open has not truncated its staging file, and otherwise NULL. */
void opened_for_writing(int fd, const char *path);
bool opened_is_written(int fd);

/* Do its first bytes have to be read through opened_read? */
bool opened_needs_library(int fd);

/* Before any part may be read, in any way. */
int opened_before_read(int fd);

/* For a read at `offset`, or at the descriptor's own if that is -1. False: the C library is to make it. Otherwise *n_read and errno
 * have its result. */
bool opened_read(int fd, void *out, size_t n, off_t offset, ssize_t *n_read);

/* The descriptor that flock() is to use, because the lock has to be on the file that other processes open; or -1. */
int opened_for_lock(int fd);

/* The database's path if this is a reader's descriptor, and otherwise NULL. */
const char *opened_path_to_read(int fd);

/* The database's path if ftruncate() to 0 has to be treated as an open with O_TRUNC, and otherwise NULL. */
const char *opened_path_to_change(int fd);

/* Puts `other`, which is open for writing, in the place of `fd`, and closes it. */
int opened_turn_to_writing(int fd, int other);

/* Turns the result of fstat() into the database's. */
void opened_describe(int fd, struct stat *st);

/* The same for stat(), between an open and its first use. zstd, for one, takes the size so. A process that has SQLite may keep such a
 * descriptor while it commits, so this does nothing there. */
void opened_describe_path(struct stat *st);

/* Calls `close_it`, whose result is as that of close(). For a written file, it then waits for the cluster. */
int opened_close(int fd, int (*close_it)(void *ctx), void *ctx);

/* The same for a close that is a part of another call. Only stderr tells if the cluster refuses the file. */
int opened_close_unasked(int fd, int (*close_it)(void *ctx), void *ctx);

#endif
