/* leaving - lets any process see that a member is in the middle of dust_leave().
 *
 * A member that leaves is first removed from its cluster, and has the role `failed` until its file is plain. The sign is
 * a shared lock on app.db-dust/raft, so it goes with the process that holds it. A process that has acknowledged writes
 * which are not committed yet holds a second sign, and the leave waits for that one.
 *
 * Invariant: each side raises its sign before it looks for the other's, so at least one of them gives way.
 *
 * Failure case: a sign cannot be raised. The leave goes on, and only looks like a removal, or does not wait.
 *
 * `dir` is the data directory. Any thread. */
#ifndef DUST_EXT_UTIL_LEAVING_H
#define DUST_EXT_UTIL_LEAVING_H

#include <stdbool.h>

enum leaving_sign { LEAVING_UNDER_WAY, LEAVING_POSTPONED };

/* Returns what leaving_lower takes. */
int leaving_raise(const char *dir, enum leaving_sign which);
void leaving_lower(int sign);

/* Has anybody raised this sign? `sign` is the other one, which the caller has raised. */
bool leaving_sees(int sign, enum leaving_sign which);

bool leaving_is_under_way(const char *dir);

/* A `dust run` asks to be told of a leave, in its segment of this id (ext/member/departure.h). Returns what leaving_lower takes. */
int leaving_listen(const char *dir, int segment);

/* The lowest such id above `after`, or -1. */
int leaving_next_listener(const char *dir, int after);

#endif
