/* leaving - lets any process see that a member is in the middle of dust_leave().
 *
 * A member that leaves is first removed from its cluster, and has the role `failed` until its file is plain. The sign is
 * a shared lock on app.db-dust/raft, so it goes with the process that holds it. If it cannot be taken, the leave goes on
 * and only looks like a removal. `dir` is the data directory. Any thread. */
#ifndef DUST_EXT_UTIL_LEAVING_H
#define DUST_EXT_UTIL_LEAVING_H

#include <stdbool.h>

/* Returns what leaving_end takes. */
int leaving_begin(const char *dir);
void leaving_end(int sign);

bool leaving_is_under_way(const char *dir);

#endif
