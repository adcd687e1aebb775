/* io - the `struct raft_io` that libraft runs on: the log storage, the peers, and the guard between them and libraft.
 * Event loop thread only. */
#ifndef DUST_RAFT_REPLICATION_IO_H
#define DUST_RAFT_REPLICATION_IO_H

#include <raft.h>
#include <stdbool.h>

#include "vfs/util/err.h"

struct node;

/* ---- lifecycle, in the order of the calls ---- */

/* Allocate the state. NULL: out of memory. */
struct io *io_new(void);

/* Open the storage for a libraft instance. io_close_done has to follow, also after a failure. */
int io_init(struct node *n, struct err *e);

/* What raft_init needs. */
struct raft_io *io_raft_io(struct node *n);

/* Why loading or starting failed, in more detail than libraft gives. Its code is DUST_OK if there is no such detail. */
const struct err *io_load_error(const struct node *n);

/* raft_start has succeeded. */
void io_started(struct node *n);

/* The event loop has ended. Wait for the disk, cancel libraft's open requests, and close the storage. */
void io_close_done(struct node *n);

/* Forget the closed instance, before the next io_init. */
void io_reset(struct node *n);

/* Make the next instance leave out the log from this index on. It survives io_reset. */
void io_truncate_on_restart(struct node *n, raft_index index);

/* ---- while the instance runs ---- */

/* Pass a message from another member through the guard to libraft, which then owns its content. */
void io_deliver(struct node *n, struct raft_message *m);

/* Write what libraft has appended in this loop iteration; call it after the messages to the followers have left.
 * Returns true if the write has finished already and libraft knows, so that the caller has to check for its effects. */
bool io_write(struct node *n);

/* DUST_FULL or DUST_IO if a log write has failed, else 0. */
int io_write_code(const struct node *n);

/* Make libraft check its timeouts now rather than at its next tick. */
void io_elapse(struct node *n);

/* Take the member offline if a log write is stuck. */
void io_tick(struct node *n);

#endif
