/* classify - what is at a database's path, as one state. It changes nothing. Any thread.
 *
 * Other processes can change the files at any moment, so the state is only a reason to try an action (open.c). Every
 * action checks what it relies on again, under the lock that protects it. */
#ifndef DUST_EXT_MEMBER_CLASSIFY_H
#define DUST_EXT_MEMBER_CLASSIFY_H

#include <sqlite3.h>

enum path_state {
    PATH_RUNNING,             /* this process hosts the member, or is attached to it */
    PATH_BEING_RESTORED,      /* by another process (restoring.h) */
    PATH_RESTORE_INTERRUPTED, /* and no member has been started on it since */

    /* Without a data directory. */
    PATH_PLAIN,          /* a file without the header marker, or none */
    PATH_COPY_OF_SINGLE, /* it has the marker of a single-member cluster */
    PATH_COPY,           /* it has the marker of a larger cluster */

    PATH_ADDED, /* it has a label; or it is one of those three, and belongs to a member (raft/identity/owning_member.h) */

    /* With a data directory. */
    PATH_LEFTOVER,  /* a leftover (leftover.h) without a `member` file; another process may be at work in it */
    PATH_ABANDONED, /* a leftover with a `member` file */
    PATH_MOVED,     /* this process has the member, under a path that no longer leads to it */
    PATH_MEMBER,

    /* The file is not the member's database. Only classify_replaced returns these. */
    PATH_REPLACED_SINGLE,
    PATH_REPLACED,

    PATH_STATE_COUNT
};

/* `path` is a full one, and ends with two NULs. The file is opened through `base` to read its header. With NULL it
 * is not, and a copy counts as plain. */
enum path_state classify(sqlite3_vfs *base, const char *path);

/* The same by the data directory alone, which shows whether another thread or process has made the path a member. It
 * opens no file. Without a directory the state is PATH_PLAIN. */
enum path_state classify_directory(const char *path);

/* For a PATH_MEMBER or PATH_RUNNING whose file has turned out not to be its database. It takes the host lock and the
 * log to tell that: an older copy looks like the database, and so does a plain file after an interrupted start. */
enum path_state classify_replaced(const char *path);

#endif
