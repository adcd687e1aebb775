/* takeover - makes this process the host process of a member.
 *
 * A previous host process may have ended in the middle of other processes' transactions. Its page store, which is still
 * in the data directory, records who held the write lock and whether any transactions were not committed yet. The new
 * host process reserves the write lock accordingly, so that those transactions can finish:
 *
 *   1. for the client process that held it, if there was one;
 *   2. then for the client processes that will resend their uncommitted transactions, if there were any.
 *
 * It reserves nothing if no process has the old page store any more, as after a reboot.
 *
 * `db->reserved_for` says for whom the lock is reserved now. The IPC server (service.c) decides when a reservation
 * ends. See "Several processes" in ARCHITECTURE.md. */
#ifndef DUST_VFS_TAKEOVER_H
#define DUST_VFS_TAKEOVER_H

#include <stdint.h>

#include "vfs/db/database.h"

/* The value of `db->reserved_for` in step 2. In step 1 it is the client's number with the previous host process. */
#define RESERVED_FOR_SENT UINT32_MAX

/* If this variable is set, the process gives others this long to take over first. `dust run --archive` sets it for its
 * program, because the last transactions can be uploaded only from a member that outlives the program. */
#define DEFERS_VARIABLE "LIBDUST_RUN_DEFERS"
#define DEFERS_MS 500u

/* Makes this process the host of `db`: creates an empty page store and reserves the write lock as described above. The
 * caller must hold the host lock. Nothing is replicated until the caller fills in `db->rep`. database_unhost undoes
 * this. Fails with the errors of store_open. */
int database_host(struct database *db, struct err *e);

/* Creates a database object, takes the host lock and calls database_host. The data directory must exist. The caller
 * frees *out with database_free. Returns DUST_BUSY, with a message that names the process, if another process is the
 * host. */
int database_new(
    struct database **out, sqlite3_vfs *base, const char *path, const struct database_options *opt, struct err *e);

/* Ends the reservation of the write lock for `owner`, which is a client's number or RESERVED_FOR_SENT. The next step
 * begins, or the lock becomes free. Does nothing if `owner` is 0 or the lock is not reserved for it. Any thread. */
void takeover_end_reservation(struct database *db, uint32_t owner);

#endif
