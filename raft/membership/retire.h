/* retire - a recovered cluster stops the members of the cluster that it comes from.
 *
 * Machines that were given up for lost can come back by themselves, and be a majority of the old cluster. They go on
 * calling the survivor's address. The member that began the new cluster there answers each call with RPC_RETIRE.
 *
 *   old member ──is told by a descendant at an address of its cluster──▶ failed, and refused at every later start
 *
 * Invariants
 *   - Only dust_recover on a member gives the right to retire (vfs/format/lineage.h). A cluster that is restored from
 *     a backup or an archive never has it.
 *   - The new cluster calls nobody by itself. So a trial recovery at another address never meets the original.
 *   - Only a holder of the key is heard (net/channel.h).
 *   - A retired member deletes nothing.
 *
 * Failure cases
 *   - A notice is lost, or the `member` file cannot be written: the next call gets another notice.
 *   - The old members commit before they reach the survivor, or had commits that it lacked: each finds that in its log,
 *     and records it for the doctor.
 *   - Only the old leader calls: once that has retired, the others call as candidates.
 *   - The old members have another key: both clusters go on. */
#ifndef DUST_RAFT_MEMBERSHIP_RETIRE_H
#define DUST_RAFT_MEMBERSHIP_RETIRE_H

#include "raft/identity/member.h"
#include "raft/net/wire.h"

struct node;

/* A message of another cluster has arrived. Returns true if it is dealt with, because one of the two clusters was
 * recovered from the other. Event loop thread only. */
bool retire_handle(struct node *n, const struct wire_head *from, const struct wire_body *body);

/* Fills in what has happened and what to do. `path` is the first database, and `successor` an address or NULL. Returns
 * the error code. Any thread. */
int retire_error(const struct member *self, const char *path, const char *successor, struct err *e);

#endif
