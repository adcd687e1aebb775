/* visit - tells when an entry that was taken out of the registry can be freed, although the registry is read without a lock.
 *
 * A thread makes a visit for as long as it has a pointer to an entry that it has not pinned. An entry that is out of the list is
 * found by no visit that begins later. So it is freed as soon as each visit that was under way has ended.
 *
 *   listed ──visit_retire──▶ retired ──a visit ends, and finds no other──▶ freed
 *
 * Invariant: nobody waits for a visit. Visits may nest, and may last as long as a join.
 *
 * Failure cases
 *   - A visit never ends, as when its thread is cancelled: retired entries stay in memory. They have no thread or descriptor.
 *   - The process forks: the child forgets the visits and the retired entries of its parent.
 *
 * Any thread. */
#ifndef DUST_EXT_MEMBER_VISIT_H
#define DUST_EXT_MEMBER_VISIT_H

struct retired {
    struct retired *next;
    void (*free)(void *entry);
    void *entry;
};

void visit_begin(void);

/* In the thread that began it. */
void visit_end(void);

/* During a visit, for an entry that has just been taken out of the list. *r may be a part of the entry. */
void visit_retire(struct retired *r);

void visit_forked(void);

#endif
