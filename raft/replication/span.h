/* span - entries of a leader's log that a member has not been sent yet, because no commit waits for it (replicate.c).
 *
 * libraft makes an AppendEntries for each proposal. To the member that gets them, thirty of these are thirty appends, answers and
 * notes of what is stored; one with thirty entries is one. So only the place in the log is kept, and the message is made when it
 * leaves. It says what the last of those that it stands for would have said had it begun where the first did, which is true while
 * the term lasts: a leader only appends to its log (Raft, figure 3).
 *
 *   empty ──span_add──▶ waiting ──span_add: the next ones──▶ waiting ──span_message──▶ empty
 *
 * Failure cases. The leader is deposed meanwhile, or cuts the entries off behind a snapshot: there is no message, as if it had been
 * lost; the member refuses the next one, and is probed.
 *
 * Loop thread. */
#ifndef DUST_RAFT_SPAN_H
#define DUST_RAFT_SPAN_H

#include <raft.h>
#include <stdbool.h>
#include <stddef.h>

#define SPAN_ENTRIES_MAX 1024u
#define SPAN_BYTES_MAX ((size_t)256 << 10)
#define SPAN_WAIT_MS 5u

struct span {                          /* zeroed: empty */
    struct raft_append_entries append; /* without `entries`; n_entries 0: empty */
    size_t bytes;                      /* of the entries; <= SPAN_BYTES_MAX */
};

static inline bool span_is_empty(const struct span *s)
{
    return s->append.n_entries == 0;
}

/* Let it stand for this message too, which has entries, and of which nothing is kept. False, and nothing is changed: they do not
 * follow those that it has, in the same term; or it would be too large. */
bool span_add(struct span *s, const struct raft_append_entries *a);

/* Empty it into *out, whose entries are put into `room` and valid until the next call into libraft. False: there is nothing to
 * send. */
bool span_message(struct span *s, const struct raft *r, struct raft_entry room[SPAN_ENTRIES_MAX], struct raft_append_entries *out);

#endif
