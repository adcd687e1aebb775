/* lock_renewal - tells the holder of a named lock how long it may go on, and the others when they may take the lock.
 *
 * The holder sends renewals to all members, and each notes when it last heard one. A process that waits for the lock
 * sends probes, and each member answers how long it has heard none. No leader is involved, so an election changes
 * nothing. Nothing is stored, and nothing is sent unless a process asks.
 *
 *   a token is unknown ──a renewal or a probe──▶ known, and heard just now ──a renewal──▶ heard just now
 *
 * Invariant: if a majority of the voters heard no renewal during one period, then no renewal that was sent after its start
 * was confirmed by a majority before its end. The holder has seen that too, and gives the lock up for good
 * (ext/sql/lock_claim.h). This needs clocks that run at about the same speed; they need not agree. It only keeps two
 * copies of a program from running at once. The data is protected by vfs/file/fencing.h.
 *
 * A token also has a number that says how far its holder has come with its work. Each message carries it, and each member
 * keeps the highest that it has heard. So the next holder repeats little, and no transaction is needed for that.
 *
 * Failure cases
 *   - A message is lost: the next round replaces it.
 *   - A member restarts, or forgets a token for lack of room: it counts the silence from the next message on.
 *   - A probe takes long: the period ends when it was sent, and begins as late as the answer allows.
 *
 * Event loop only. */
#ifndef DUST_RAFT_LEASE_LOCK_RENEWAL_H
#define DUST_RAFT_LEASE_LOCK_RENEWAL_H

#include "raft/core/state.h"
#include "raft/net/messages.h"

/* Allocates the state. NULL: out of memory. */
struct lock_renewal *lock_renewal_new(void);

/* Sends a round of renewals, or of probes. */
void lock_renewal_send(struct node *n, uint64_t token, bool is_probe);

/* When the newest renewal that a majority has confirmed was sent, by clock_boot_ms(); 0: there is none. */
uint64_t lock_renewal_confirmed_ms(const struct node *n, uint64_t token);

/* The length of the last period in which a majority is known to have heard no renewal. */
uint64_t lock_renewal_silence_ms(const struct node *n, uint64_t token);

/* Raises the token's progress to this number, and returns what it is then. */
uint64_t lock_renewal_progress(struct node *n, uint64_t token, uint64_t progress);

void lock_renewal_received(struct node *n, const struct wire_head *from, const struct note *note);

#endif
