/* child_environment - keeps dust in a child that is given an environment of its own, as by `env -i`, `su -` or Mailman. Such a
 * child would otherwise lose the extension, and without the view it would copy stale files and write plain ones. Part of libdust-run and
 * libdust-data.
 *
 * A child gets what it lacks of the library, the LIBDUST_ variables and the member's options, as this process had them at its
 * start. There are these exceptions:
 *
 *   It has a DUST_DB           The program has chosen its options, so none is added.
 *   Its DUST_DB is empty       Nothing is added. That is how a program starts a child without dust.
 *   It is the `dust` command   It gets only the lock's token, because with this member's DUST_JOIN it could join the wrong
 *                              cluster. A shell may come in between, so each added option has a copy under another name, by
 *                              which it is recognised and taken out again.
 *   dust itself starts it      Nothing is added.
 *   It is under --data         Nothing is added if there is a view, which then serves it.
 *
 * Invariants
 *   - The settings of archives, HTTP and webhooks are never added, because they may hold secrets.
 *   - The program's own environment does not change.
 *   - Nothing here takes a lock or calls malloc(), so it is safe after vfork() and in a signal handler.
 *
 * Failure cases
 *   - There is no memory for a large environment: the child is not started.
 *   - An exec after vfork() leaves that memory mapped in the parent: the thread's next call releases it. */
#ifndef DUST_TOOLS_PRELOAD_CHILD_ENVIRONMENT_H
#define DUST_TOOLS_PRELOAD_CHILD_ENVIRONMENT_H

#include <stdbool.h>

#define CHILD_ENVIRONMENT_ROOM 256

struct child_environment {
    char *const *entries; /* for the child */
    char *const *added;   /* the last of those, which are new or changed; NULL if `entries` is as given */
    bool is_mapped;
    char *room[CHILD_ENVIRONMENT_ROOM];
};

/* `file` is the child's program. It and `given` may be NULL. Returns false with errno. */
bool child_environment_init(struct child_environment *child, const char *file, char *const given[]);

/* It preserves errno. */
void child_environment_deinit(struct child_environment *child);

#endif
