/* promise - what this member has promised to the others: its term, its vote, and up to where its log is on disk; and up to
 * where it knows that to be agreed on.
 *
 * That the last batches of the log are damaged looks, in its files, as if they had never been written (log_load.c): a byte
 * that decayed, or was changed, in what had been stored and acknowledged long ago cannot be told from a write that a crash
 * cut off; nor a newer block of `term` from none. A log that has forgotten what it had acknowledged may vote for a leader
 * that never had it, and an acknowledged transaction is lost. So what has been promised is noted down, in a file beside the
 * log, and looked at when the log is loaded: one that has less is refused, and left as it is.
 *
 * The file is written after the log is (or term, or vote), and not flushed: nothing waits for it. After the end of a
 * process, kill -9 included, it says exactly what had been promised; after a power loss it may be behind. It must never
 * be ahead. So what is taken back (entries that a new leader replaces, a log that an installed snapshot replaces) is
 * noted before, and flushed.
 *
 * What is agreed on a member hears from its leader when it is started again; but one that was removed meanwhile has none, and
 * has acknowledged what it knew.
 *
 * Format of `promise`, 64 bytes, little-endian: "dustprom" 8, term 8, vote 8 (0: none), index 8, agreed 8, zeros 8, and the
 * BLAKE2b-128 of what stands before, 16. Only zeros, or no bytes at all, are no promise, and nothing is compared with it.
 * Anything else is damage, and refused: the log's end, which nothing vouches for then, may be damaged as well.
 *
 * 16 more bytes follow: the term of the entry at `index` 8 (0: not known), and the XXH3 of all that stands before, 8. If a
 * write that replaced entries is lost, those are back, and only their term shows it. Versions up to 0.2.0 neither read nor
 * write these bytes, so they are ignored if the hash does not fit.
 *
 * All on the loop thread. */
#ifndef DUST_RAFT_PROMISE_H
#define DUST_RAFT_PROMISE_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/util/err.h"

struct promise {
    bool open, damaged;
    int fd;
    uint64_t term, vote, index; /* vote: 0 for none in this term; index: of the last entry on disk, or of the snapshot */
    uint64_t last_term;         /* of the entry at index; 0: not known */
    uint64_t agreed;            /* <= index; entries of the log on disk are agreed on up to here, or further */
};

/* Open, or make, `promise` in this folder. Nothing is done if it is open. DUST_IO, DUST_FULL, DUST_REFUSED. */
int promise_open(struct promise *p, const char *dir, struct err *e);

/* Zeroed is fine. */
void promise_close(struct promise *p);

/* What can be read from dir/raft is a log that ends at `index`; this term and this vote. DUST_CORRUPT: that is less than
 * what had been promised, or it is not known what had been; *e names dir. */
int promise_check_log(const struct promise *p, const char *dir, uint64_t index, struct err *e);
int promise_check_vote(const struct promise *p, const char *dir, uint64_t term, uint64_t vote, struct err *e);

/* The log that can be read has an entry of this term at p->index. DUST_CORRUPT: another one had been promised. */
int promise_check_entry(const struct promise *p, const char *dir, uint64_t term, struct err *e);

/* On disk are: the log up to `index`, of which the cluster has agreed on what comes up to `agreed`; this term, with no
 * vote in it; this vote. False: it could not be written, and what is noted may stay behind. The `term` of promise_stored is that of
 * the entry at `index`, or 0 for a snapshot. */
bool promise_stored(struct promise *p, uint64_t index, uint64_t term, uint64_t agreed);
bool promise_term(struct promise *p, uint64_t term);
bool promise_vote(struct promise *p, uint64_t vote);

/* The cluster has agreed on all up to `index`. False: as above. */
bool promise_agreed(struct promise *p, uint64_t index);

/* The log is about to end at `index`, or before. Flushes. False: it must not. */
bool promise_lower(struct promise *p, uint64_t index);

#endif
