/* identity - the user and the groups of a thread of the program, and how a thread of this process acts as that user.
 *
 * Without CAP_SYS_PTRACE, as in a container, root may inspect another user's process only from a thread that has the same
 * ids. The C library would change the ids of all threads, so these functions make the system calls themselves. They change
 * only the calling thread, and do nothing without CAP_SETUID and CAP_SETGID. Any thread. */
#ifndef DUST_TOOLS_COMMON_IDENTITY_H
#define DUST_TOOLS_COMMON_IDENTITY_H

#include <stdbool.h>
#include <sys/resource.h>
#include <sys/types.h>

#define IDENTITY_GROUPS_MAX 1024

struct identity {
    uid_t user;
    gid_t group;
    int n_groups;
    gid_t groups[IDENTITY_GROUPS_MAX];
};

/* The ids with which the thread uses files. This works for a thread that may not be inspected, too. */
bool identity_read(pid_t thread, struct identity *who);

/* Opens an entry of /proc/THREAD/, as that thread's user if need be. Returns the descriptor, or -1 with errno. */
int identity_open_proc(pid_t thread, const char *name, int flags);

/* prlimit(2) for the number of open files, as that thread's user if need be. */
bool identity_limit_files(pid_t thread, const struct rlimit *limit, struct rlimit *before);

/* The calling thread takes this identity for good. */
bool identity_assume(const struct identity *who);

#endif
