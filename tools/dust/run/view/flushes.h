/* flushes - makes the flushes of a program in the view wait for `dust run --files` (tools/dust/run/database_file/flush_request.h).
 *
 * A trapped flush waits, and is then left to the kernel. A write that is left to the kernel cannot be followed by a wait. So an open
 * with O_SYNC or O_DSYNC gets a descriptor whose writes are trapped, and this process makes them.
 *
 * Failure cases
 *   - The caller is killed during the wait: the wait ends.
 *   - The caller cannot be inspected: its flush waits for all files, and its trapped write fails.
 *   - The kernel would repeat an answered write (server.h): the caller is put out of the reach of signals first.
 *   - A sandbox forbids pidfd_getfd: the file is opened again. An append then does not move the caller's offset.
 *
 * The functions return answers. Any thread. */
#ifndef DUST_TOOLS_VIEW_FLUSHES_H
#define DUST_TOOLS_VIEW_FLUSHES_H

#include "tools/dust/run/view/path_calls.h"

/* For an open that would otherwise be left to the kernel. */
int64_t flushes_open(struct view_table *list, const struct caller *c, struct open_call call);

/* For fsync, fdatasync or a write, on a descriptor that is not a view's. */
int64_t flushes_descriptor(struct view_table *list, const struct caller *c);
int64_t flushes_write(struct view_table *list, const struct caller *c);

/* For sendfile, splice or copy_file_range. A synchronous one that this process cannot make fails with EINVAL, after which programs
 * read and write. */
int64_t flushes_copy(struct view_table *list, const struct caller *c, int from, int to);

/* For ftruncate, fallocate or F_SETFL, after which more than the end of a file may have changed. */
int64_t flushes_edit(struct view_table *list, const struct caller *c);

/* For msync; and for sync or syncfs. */
int64_t flushes_mapping(struct view_table *list, const struct caller *c);
int64_t flushes_all(struct view_table *list, const struct caller *c);

#endif
