/* other_members - how a connection keeps in step with other members: the wait after a change of the schema
 * (raft/databases/member_wait.h), and the read lease (vfs/store/read_lease.h). SQL threads, in the host process or in a client
 * process. */
#ifndef DUST_VFS_FILE_OTHER_MEMBERS_H
#define DUST_VFS_FILE_OTHER_MEMBERS_H

#include "vfs/db/replicator.h"

/* A file control for dust's own connections, whose reads must not make the other members' writers wait. It also lowers the default
 * level to `local`. */
#define FCNTL_NO_READ_LEASE 0x64757376

/* Sets the bool at its argument to whether the connection holds the write lock, for which the writers of all members wait. */
#define FCNTL_HOLDS_WRITE_LOCK 0x64757377

struct dfile;

/* As replicator.confirm_read, in whichever process hosts the member. */
int other_members_ask(struct dfile *f, enum confirm_request request, uint32_t timeout_ms, struct err *e);

/* The file's transaction has changed the schema and committed, and has passed the write lock on. */
void other_members_await_schema(struct dfile *f);

/* A read begins at `local` or `fresh`. Waits for the lease if that is due. */
void other_members_await_lease(struct dfile *f);

#endif
