/* api - the Raft library, with the interface of Canonical's libraft 0.15 whichever library the system has.
 *
 * Include this header, not <raft.h>, to call the library. Where the structures of the two libraries differ, both
 * headers below define the same accessors:
 *
 *   libraft_log              the log in memory
 *   libraft_taking_snapshot  whether a snapshot is being taken or installed
 *   libraft_heard_recently   as leader: whether the i-th server has answered since the last check of the quorum
 *   libraft_note_heard       as leader: count the i-th server as one that has
 *   libraft_unbatch          see inside_unbatch
 *   libraft_move             point an entry of the log at a copy of its data, which the caller keeps alive, and free
 *                            the original; false: out of memory
 *   libraft_is_moved, libraft_may_move   whether that was done; whether no request stands in the way of it
 *   libraft_counts_entry     whether it counts references, from the log or a request, under this index and term
 *   libraft_before_compaction   call it right before the callback that reports a snapshot of one's own as stored
 *   libraft_pre_vote, libraft_set_pre_vote   whether a RequestVote result answers a pre-vote
 *   libraft_set_async_work   the function of a raft_io that runs work on another thread */
#ifndef DUST_RAFT_LIBRAFT_API_H
#define DUST_RAFT_LIBRAFT_API_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <raft.h>

#ifndef RAFT_VERSION_NUMBER
#define LIBRAFT_COWSQL 0
#include "raft/libraft/canonical.h"
#elif RAFT_VERSION_MAJOR == 0 && RAFT_VERSION_MINOR == 22
#define LIBRAFT_COWSQL 1
#include "raft/cowsql/compat.h"
#else
#error "dust needs version 0.15 (Canonical) or 0.22 (cowsql) of the raft library"
#endif

#endif
