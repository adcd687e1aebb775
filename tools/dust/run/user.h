/* user - makes a process of root's another user's, as `runuser` does. */
#ifndef DUST_TOOLS_RUN_USER_H
#define DUST_TOOLS_RUN_USER_H

#include <sys/types.h>

/* The process gets that user's groups, and HOME, USER and LOGNAME. It must have one thread. Returns an exit code. */
int user_become(uid_t user);

/* Warns of the variables that look like secrets, which any process of that user could read afterwards. */
void user_announce_secrets(uid_t user);

#endif
