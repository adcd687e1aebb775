/* parking - makes a running member follow the mark of a pause (vfs/paths/hand_out_mark.h). */
#ifndef DUST_RAFT_DATABASES_PARKING_H
#define DUST_RAFT_DATABASES_PARKING_H

#include <stdint.h>

#include "vfs/util/err.h"

struct node;

/* With the mark, the member closes the application's databases, even if they have connections, and opens them as
 * stand-ins. *n_left is how many are not stand-ins yet, so call it until that is 0. Without the mark, each moves back
 * when it is next opened and its path is free. Any thread but the event loop's. */
int parking_follow_mark(struct node *n, uint64_t *n_left, struct err *e);

#endif
