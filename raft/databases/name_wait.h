/* name_wait - waits until the files below a member's root have the names that its catalog has. For SQL threads. */
#ifndef DUST_RAFT_DATABASES_NAME_WAIT_H
#define DUST_RAFT_DATABASES_NAME_WAIT_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/util/err.h"

struct node;

struct name_status {
    bool is_current;
    uint64_t progress;    /* it keeps changing while the member works towards that */
    uint32_t election_ms; /* the member's election timeout */
};

/* Waits until each database has its file, and none has one under a former name. A database that is blocked, has failed or is still
 * being imported is not waited for. A timeout is no error. */
int name_wait(struct node *n, uint32_t timeout_ms, struct name_status *out, struct err *e);

#endif
