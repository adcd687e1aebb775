/* abandoned - the leader frees the name of a new database whose creator has not sent its first page.
 *
 * Such a database has no file, so no program would delete it. It would count as being imported for ever, and refuse a
 * rename to its name or of its directory.
 *
 *   created ──the leader sees no content for ABANDONED_MS──▶ withdrawn
 *
 * Invariants
 *   - No data is lost, because a withdrawal has no effect on a database that has content by then.
 *   - The name stays if a member has said that it has a file to import. An empty database must not take that one's place.
 *
 * Failure cases
 *   - The creator was only slow: its open finds the name withdrawn, and begins again.
 *   - The withdrawal is lost with its leader: the next leader proposes another.
 *
 * Event loop thread only. */
#ifndef DUST_RAFT_DATABASES_ABANDONED_H
#define DUST_RAFT_DATABASES_ABANDONED_H

struct node;

void abandoned_tick(struct node *n);

#endif
