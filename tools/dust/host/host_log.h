/* host_log - the log of a process that hosts a member: what the library, SQLite and the services report. Any thread. */
#ifndef DUST_TOOLS_DUST_HOST_LOG_H
#define DUST_TOOLS_DUST_HOST_LOG_H

#include "tools/dust/host/plan.h"

#define HOST_LOG_ERROR_SIZE 1024

/* Registers dust, with its log. The process must not have a connection yet. Returns an exit code. */
int host_log_begin(const struct plan *plan);

/* When a member leaves its cluster, all that still uses it complains. From now on that is left out for this one. */
void host_log_watch(const char *first);
void host_log_set_departed(bool has_departed);

/* Until it is called with NULL, the errors of this thread are not logged. The first is copied to `error`. */
void host_log_divert(char error[HOST_LOG_ERROR_SIZE]);

__attribute__((format(printf, 1, 2))) void host_log(const char *format, ...);
void host_log_of_service(const char *line);

/* Once this is true, errors are logged as warnings, because they follow from the removal. */
void host_log_set_removed(bool is_removed);

#endif
