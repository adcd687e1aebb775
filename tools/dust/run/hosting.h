/* hosting - how `dust run` opens its members and runs a host (tools/dust/host/host.h) on a thread.
 *
 * A member is opened as the program would open it, and the connection is closed again. The member then runs on in this
 * process, or this process waits to take it over. Without a connection of a service, the program's last close still makes a
 * checkpoint, and the program may still delete or replace the file. */
#ifndef DUST_TOOLS_RUN_HOSTING_H
#define DUST_TOOLS_RUN_HOSTING_H

#include <sys/types.h>

#include "tools/dust/run/launch_plan.h"

/* Starts the member, and prints why it cannot. A file that it creates for a cluster without data is a placeholder
 * (vfs/paths/placeholder.h). Any thread. */
bool hosting_open(const char *path, bool may_create);

/* Has that last failed because the file and the state directory are of different times? */
bool hosting_has_found_copy(void);

/* Is the file still a placeholder? It gets its real name if data has arrived. */
bool hosting_awaits_data(const char *path);

/* For a member that has just joined: waits until the databases of the others have arrived, so that the program does not
 * create empty ones in their place. */
void hosting_await_databases(const struct launch_plan *plan);

/* Ticks for the plan's member until a stop is requested or the member is gone. Returns as host_stop. This process gets SIGTERM if
 * the member must not run. */
int hosting_run(const struct launch_plan *plan);

/* Reloads the cluster keys of members that the program has opened, and that have no host (tools/dust/host/host.h). */
void hosting_reload_keys(const struct launch_plan *plan);

#endif
