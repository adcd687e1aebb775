/* added_registry - the added databases that this process has open, as their host or as a client. See added_registry.c. Any thread. */
#ifndef DUST_EXT_MEMBER_ADDED_REGISTRY_H
#define DUST_EXT_MEMBER_ADDED_REGISTRY_H

#include "ext/member/registry.h"
#include "raft/core/options.h"

/* For the node of this member. */
struct database_hooks added_registry_hooks(struct hosted *first);

/* Opens the database at this full path as one of the member, which is pinned. *out is pinned until registry_unpin.
 * DUST_NOTFOUND: the cluster has no such database, and `may_create` is false. */
int added_registry_open(struct hosted *first, const char *path, bool may_create, struct hosted **out, struct err *e);

/* In the host process, for a client: wakes or creates the database, and serves it. The token is the client's
 * (vfs/file/fencing.h), or 0. */
int added_registry_serve(struct hosted *first, const char *name, bool may_create, uint64_t token, uint32_t timeout_ms,
    uint64_t *id, struct err *e);

/* Pins the database at this path if it is in place, and is open or has a kept attachment. */
struct hosted *added_registry_pin(const char *path);
void added_registry_unpin(struct database *db);

/* Ends the kept attachments whose time is up. Returns whether any is left. */
bool added_registry_expire(void);

bool added_registry_is_open(const char *path, int len);

/* Sets first->gone unless any process uses one of the member's added databases, and returns whether it has. From then on none
 * can be pinned. */
bool added_registry_close(struct hosted *first);

/* Does any process use one of them? */
bool added_registry_is_used(const struct hosted *first);

/* The process is about to end, or the member is released: stops serving them, and taking them over. */
void added_registry_stop(struct hosted *first);

/* In a forked child: all of them are the parent's. */
void added_registry_forked(void);

#endif
