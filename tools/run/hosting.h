/* hosting - how `dust run` opens its members and runs a host (tools/dust/host.h), in a host process or on a thread of its own.
 *
 * A member is opened as the program would open it, and the connection is closed again. The member then runs on in this
 * process, or this process waits to take it over. Without a connection of a service, the program's last close still makes a
 * checkpoint, and the program may still delete or replace the file. */
#ifndef DUST_TOOLS_RUN_HOSTING_H
#define DUST_TOOLS_RUN_HOSTING_H

#include <sys/types.h>

#include "tools/run/launch_plan.h"

/* Starts the member, and prints why it cannot. A file that it creates for a cluster without data is a placeholder
 * (vfs/util/placeholder.h). One thread at a time. */
bool hosting_open(const char *path, bool may_create, bool tries_again);

/* Has that last failed because the file and the state directory are of different times? */
bool hosting_has_found_copy(void);

/* Is the file still a placeholder? It gets its real name if data has arrived. */
bool hosting_awaits_data(const char *path);

/* The program is about to start, although the member has not joined a cluster that may have data. This makes an empty file,
 * so that the program does not take the database for a new one. */
void hosting_show_unjoined(const char *path);

/* For a member that has just joined: waits until the databases of the others have arrived, so that the program does not
 * create empty ones in their place. */
void hosting_await_databases(const struct launch_plan *plan);

/* Ticks until a stop is requested or the member is gone, or `is_over`, which may be NULL. Returns as host_stop. `program`, unless
 * 0, gets SIGTERM if --restore-if-empty forbids the member to run. */
int hosting_run(const struct launch_plan *plan, const char *path, pid_t program, bool (*is_over)(void));

/* Reloads the cluster keys of members that the program has opened, and that have no host (tools/dust/host.h). */
void hosting_reload_keys(const struct launch_plan *plan);

#endif
