/* other_members - how a connection keeps in step with other members: the wait after a change of the schema
 * (raft/databases/member_wait.h), and the read lease (vfs/store/read_lease.h). It asks the host process only when the page
 * store says that there is something to do, which one of an older release never says. Nothing here can fail. SQL threads,
 * in the host process or in a client process. */
#ifndef DUST_VFS_FILE_OTHER_MEMBERS_H
#define DUST_VFS_FILE_OTHER_MEMBERS_H

#include <stdbool.h>

/* A file control for dust's own connections, whose reads must not make the other members' writers wait. */
#define FCNTL_NO_READ_LEASE 0x64757376

struct dfile;

/* The file's transaction has changed the schema and committed, and has passed the write lock on. */
void other_members_await_schema(struct dfile *f);

/* Is the file's consistency one whose reads take a lease? */
bool other_members_uses_lease(const struct dfile *f);

/* A read begins. Waits for the lease if that is due. */
void other_members_await_lease(struct dfile *f);

#endif
