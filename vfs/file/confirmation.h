/* confirmation - decides whether a read may begin at its consistency level, and waits until it may.
 *
 * The default level is `current`:
 *
 *   the member is alone, or has a read lease ──▶ the read begins
 *   otherwise ──a majority confirms the member's data──▶ the read begins
 *             ──no confirmation by the deadline──▶ SQLITE_BUSY
 *
 * Invariant: at `current`, a query gets no table's page from a snapshot that lacks a commit which had returned before the query's
 * transaction began.
 *
 * Three kinds of snapshot begin without a confirmation. The first two are *unconfirmed*, and speculation.h asks later if need be.
 *   - One for a write, also at `linearizable`. Its commit is checked against its parent.
 *   - One for dust's own tables, if the confirmation has failed. They have to work without a leader.
 *   - Likewise one in which SQLite only loads the schema to prepare a query. Running the query takes another snapshot.
 *
 * Failure cases
 *   - There is no majority, this member is behind or offline, or its host process is stalled: the read fails at the later of
 *     CONFIRM_WAIT_MS and its busy timeout. The first counts from when the member was cut off, so it is not waited for again.
 *   - The program is interrupted, or its named lock expires: the read fails at once, without the busy handler.
 *
 * Used by the connection's thread only. */
#ifndef DUST_VFS_FILE_CONFIRMATION_H
#define DUST_VFS_FILE_CONFIRMATION_H

#include <stdbool.h>
#include <stdint.h>

#define CONFIRM_WAIT_MS 5000U /* it outlasts an election */

struct dfile;

/* Before a snapshot is taken. Returns a SQLite code. */
int confirmation_await(struct dfile *f);

/* For an unconfirmed snapshot. Returns DUST_OK, DUST_STALE if it lacks a commit, or DUST_BUSY with its reason recorded. */
int confirmation_check_snapshot(struct dfile *f);

/* Does a lease confirm it, so that no wait is needed? */
bool confirmation_covers_snapshot(struct dfile *f);

/* Would a read begin at once? It waits for up to `wait_ms` for that, and records no error. */
bool confirmation_is_at_hand(struct dfile *f, uint32_t wait_ms);

#endif
