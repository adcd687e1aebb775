/* scratch - memory for the bulk of a large transaction. It is backed by unnamed files in the data directory, so the
 * kernel can write it out and evict it, and it all goes back to the system when it is freed.
 *
 * A scratch is a list of extents. Each is one mapped file, whose descriptor is closed at once.
 *
 *   empty ──scratch_take──▶ in use ──scratch_free──▶ empty
 *                             └──fork──▶ lost (in the child only) ──scratch_free──▶ empty
 *
 * Invariants
 *   - Memory that was handed out stays at its address until it is given back, or the whole scratch is freed.
 *   - Its disk blocks are allocated before it is handed out, so a full disk cannot raise SIGBUS.
 *   - No file has a name or an open descriptor between calls, so a crash or an exec leaves nothing behind.
 *
 * Failure cases
 *   - The disk or the quota is full: DUST_FULL. What was taken before stays valid.
 *   - No file can be created for another reason, such as a read-only directory: the extent is anonymous memory.
 *   - The file system has no O_TMPFILE: the file is created as `scratch` and unlinked. A crash in between leaves an
 *     empty file, which the next attempt removes.
 *   - The process forks: the child does not inherit the mappings, so it can neither change the parent's data nor keep
 *     the disk space in use. Code that may run in a child asks scratch_is_lost before it touches the memory.
 *
 * One thread at a time. */
#ifndef DUST_VFS_SCRATCH_H
#define DUST_VFS_SCRATCH_H

#include <stdbool.h>
#include <stddef.h>

#include "vfs/util/err.h"

/* Each copy of a transaction's data stays on the heap up to this size, so ordinary transactions never touch a file. */
#ifndef SCRATCH_AFTER_BYTES /* the simulation has smaller ones */
#define SCRATCH_AFTER_BYTES ((size_t)8 << 20)
#define SCRATCH_EXTENT_BYTES ((size_t)16 << 20)
#endif

/* All zeros: empty. */
struct scratch {
    struct scratch_extent *newest;
};

/* Set *out to n bytes, aligned as malloc's, from a file in `dir`. DUST_FULL, DUST_NOMEM. */
int scratch_take(struct scratch *s, const char *dir, size_t n, void **out, struct err *e);

/* This piece, which was taken from `s`, is not needed any more. An extent is freed with the last of its pieces. */
void scratch_give_back(struct scratch *s, const void *piece);

/* Add an extent that is the first n bytes of this file, for reading only. Nobody may change the file from now on.
 * NULL: it cannot be mapped. */
const void *scratch_map(struct scratch *s, int fd, size_t n);

/* Was the memory taken by a parent of this process? */
bool scratch_is_lost(const struct scratch *s);

/* Make `to` the owner of the memory of `from`, which is empty afterwards. */
void scratch_merge(struct scratch *to, struct scratch *from);

void scratch_free(struct scratch *s);

/* The same for the event loop, which must not wait for the disk: a short-lived thread removes the files. */
void scratch_free_in_background(struct scratch *s);

#endif
