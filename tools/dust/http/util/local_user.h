/* local_user - what another user of this machine may do with a file, going by modes and access control lists.
 *
 * Only root could have the kernel decide, so this follows acl(5) itself. A socket tells its user but no groups. A group
 * counts if the user database gives it to the user, or if every process of the user has it, as with a service's
 * SupplementaryGroups=. Each of the two is looked up once, and only if the answer depends on it.
 *
 * One thread at a time may use a `struct local_user`. */
#ifndef DUST_TOOLS_HTTP_LOCAL_USER_H
#define DUST_TOOLS_HTTP_LOCAL_USER_H

#include <stdbool.h>
#include <sys/types.h>

struct groups;

/* All zeros, except for the id. */
struct local_user {
    uid_t id;
    struct groups *listed, *running; /* NULL until they are needed */
};

/* Has the user these rights (R_OK, W_OK, X_OK) at this absolute path, and may it pass the directories above? In any
 * doubt, false. */
bool local_user_may(struct local_user *user, const char *path, unsigned rights);

void local_user_deinit(struct local_user *user);

#endif
