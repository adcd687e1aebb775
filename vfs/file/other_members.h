/* other_members - a connection's part in the wait for other members (raft/databases/member_wait.h). It asks the host
 * process only when the page store says that there is something to do, which one of an older release never says. Nothing
 * here can fail. SQL threads, in the host process or in a client process. */
#ifndef DUST_VFS_FILE_OTHER_MEMBERS_H
#define DUST_VFS_FILE_OTHER_MEMBERS_H

#include <stdbool.h>

struct dfile;

/* The file's transaction has committed, and has passed the write lock on. */
void other_members_await(struct dfile *f, bool is_schema_change);

/* A view shows the file's snapshot: has the other members told of the view, unless that is being done. */
void other_members_tell(struct dfile *f);

#endif
