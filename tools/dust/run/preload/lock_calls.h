/* lock_calls - keeps a SQLite that has neither dust nor the view from reading stale rows. Its read lock shows what it is. On a
 * snapshot (opened.h) the lock fails. On the member's own file, which a read-only connection has without the view, it waits for a
 * checkpoint, and fails as busy if there can be none. Any thread. */
#ifndef DUST_TOOLS_PRELOAD_LOCK_CALLS_H
#define DUST_TOOLS_PRELOAD_LOCK_CALLS_H

#include <stdbool.h>

/* Such a SQLite may be about to read this member's file. Between program_enter and program_leave. Returns 0 or an errno value. */
int lock_prepare_real_file(const char *file);

/* For the arguments of fcntl(). False, with errno, if the call is to fail. */
bool lock_is_allowed(int fd, int command, long argument);

#endif
