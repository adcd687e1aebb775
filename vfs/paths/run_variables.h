/* run_variables - what `dust run` tells the processes of its program, and the library in them. */
#ifndef DUST_VFS_UTIL_RUN_VARIABLES_H
#define DUST_VFS_UTIL_RUN_VARIABLES_H

#define RUN_VARIABLE "LIBDUST_RUN_PID" /* the pid of `dust run`, which tells its programs from those of another */
#define LOCAL_FILES_VARIABLE "LIBDUST_RUN_LOCAL_FILES" /* the member's first database */

/* The names of the variables that give the scope and the lock, with ':' between them. A process that has lost one of them gets the
 * view instead of the extension. */
#define REQUIRED_VARIABLE "LIBDUST_RUN_REQUIRED"

/* Set under `dust exec`: the pid of the member's host process, or 0. */
#define JOB_VARIABLE "LIBDUST_RUN_JOB"

/* Set in the process with which `dust doctor --alert` looks at a member. It would hide that the member's host has died. */
#define NEVER_HOSTS_VARIABLE "LIBDUST_NEVER_HOSTS"

/* The number of the signal that asks the program to stop, if that is not SIGTERM. `dust setup` sets it for a unit's KillSignal. */
#define STOP_SIGNAL_VARIABLE "LIBDUST_RUN_STOP_SIGNAL"

#endif
