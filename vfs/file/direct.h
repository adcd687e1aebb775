/* direct - a member's file that is used without a SQLite connection, by `dust run`. The file comes from the VFS's xOpen.
 *
 *   idle ──direct_pin──▶ reading ──direct_release──▶ idle
 *   idle ──direct_begin──▶ writing ──direct_commit──▶ reading, on the new version; idle if the commit fails
 *
 * direct_pin and direct_begin first release what the file holds. It never shows an uncommitted version, other than its
 * own transaction. Unlike SQLite, it sees the first page of a new database (vfs/format/new_header.h).
 *
 * Results are dust's codes. One thread at a time uses a file. */
#ifndef DUST_VFS_FILE_DIRECT_H
#define DUST_VFS_FILE_DIRECT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "vfs/store/head_page.h"
#include "vfs/util/err.h"

struct dfile;

/* A range of bytes that may have changed. */
typedef void (*direct_changed_fn)(void *ctx, uint64_t offset, uint64_t length);

/* Holds the newest committed version. It waits only if the member has not caught up since its start. */
int direct_pin(struct dfile *f, struct err *e);

/* Waits until the member has what the file's read consistency asks for, and holds the newest committed version then. It is
 * for a file that is used for nothing else. */
int direct_pin_confirmed(struct dfile *f, struct err *e);

/* Waits for the write lock, and for the commits before it, so that direct_begin need not. After DUST_BUSY the file keeps
 * its place in the queue, and may get the lock, until direct_release. */
int direct_queue(struct dfile *f, uint32_t timeout_ms, struct err *e);

/* After DUST_BUSY from direct_queue: waits until the host process has read this file's requests. Returns false
 * after a timeout, or if this process is the host. */
bool direct_ping_host(struct dfile *f, uint32_t timeout_ms);

/* Takes the write lock, and holds the version on which the next transaction commits. DUST_BUSY: not within that time. */
int direct_begin(struct dfile *f, uint32_t timeout_ms, struct err *e);

/* Gives up the version, the write lock, and what was written. */
void direct_release(struct dfile *f);

/* Is the version that it holds readable, and the newest committed one? */
bool direct_is_newest(struct dfile *f);

/* Returns the number of its version in its page store, or 0 if that is not readable. */
uint64_t direct_locate(struct dfile *f, struct head_page *out);

/* Says whether a program is shown the version that it holds. Schema changes then wait for it (vfs/store/mirror.h). */
void direct_set_shown(struct dfile *f, bool is_shown);

/* A program reads, or may be reading unseen, so the member is to ask for a read lease, or keep it. Returns whether one covers the
 * newest version in the file's store (vfs/store/read_lease.h). */
bool direct_use_lease(struct dfile *f);

/* As lock_tokens_set_expiry, for a file of the first database. */
void direct_set_lock_expiry(struct dfile *f, uint64_t token, uint64_t until_ms);

/* The size of its version, which may end with padding. */
uint64_t direct_size(struct dfile *f);

/* Bytes beyond the end are zeros. */
int direct_read(struct dfile *f, void *out, size_t n, uint64_t offset, struct err *e);
int direct_write(struct dfile *f, const void *bytes, size_t n, uint64_t offset, struct err *e);

/* Gives the transaction the text that the log and the history show for it. */
void direct_describe(struct dfile *f, const char *text);

/* Page 1 must have a new change counter, and the new size. DUST_UNKNOWN: the transaction may still commit. */
int direct_commit(struct dfile *f, struct err *e);

/* Commits a transaction that changes no data, and replaces the table of named locks with this encoded one. */
int direct_commit_locks(struct dfile *f, const uint8_t *table, size_t len, struct err *e);

/* Reports all bytes in which the version of `newer` differs from that of `older`, and maybe more. */
void direct_changes(struct dfile *older, struct dfile *newer, direct_changed_fn changed, void *ctx);

#endif
