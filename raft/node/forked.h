/* forked - what a forked child does with the descriptors that it has inherited. */
#ifndef DUST_RAFT_FORKED_H
#define DUST_RAFT_FORKED_H

struct database;

/* In a forked child, before anything else: close the parent's connections to other members, where it listens, and the
 * files it has open in the member's folder. As long as the child had them, others would take the parent for alive
 * when it has ended, its address could not be used again, and the space of files that are deleted would not be free.
 * db: the parent's, whose node may be up, or just starting, or there may be none. Takes no lock. */
void forked_close(const struct database *db);

#endif
