/* processes - what /proc says about a process, and signals for the children of this one. */
#ifndef DUST_TOOLS_COMMON_PROCESSES_H
#define DUST_TOOLS_COMMON_PROCESSES_H

#include <limits.h>
#include <stdbool.h>
#include <sys/types.h>

#define PIDS_MAX 256U

struct pids {
    unsigned n;
    pid_t at[PIDS_MAX];
};

/* By a signal, and not by a debugger. */
bool process_is_stopped(pid_t pid);

/* Is this thread running, or waiting only for a processor or for the disk? */
bool thread_is_active(pid_t thread);

/* Does it neither catch, ignore, block nor wait for this signal? False if /proc does not say. */
bool process_has_default_action(pid_t pid, int number);

bool process_descends_from(pid_t pid, pid_t ancestor);

/* Is it certain that the process has neither a member's page store nor a library with this in its path? */
bool process_lacks_library(pid_t pid, const char *name);

/* Is it certain that the process neither has dust's library, nor is the command or one of its descendants? */
bool process_lacks_dust(pid_t pid);

/* Its program and its script, for a message. It is empty if the process has ended. */
#define PROCESS_COMMAND_SIZE 192
void process_command(pid_t pid, char out[PROCESS_COMMAND_SIZE]);

/* "exited with 1" or "was killed by SIGSEGV", for a status from waitpid. Returns `out`. */
#define ENDING_SIZE 48U
const char *describe_ending(int status, char out[ENDING_SIZE]);

/* The systemd service that it belongs to. False, with an empty text: there is none. */
bool process_unit(pid_t pid, char out[NAME_MAX + 1]);

/* It says on stderr, once, if this process may not. */
bool process_signal(pid_t pid, int number);

/* Those in `told`, which may be NULL, are left out, and the others added. Returns one of them, or 0. */
pid_t signal_children(int number, struct pids *told);

/* Has this process a child with another name? */
bool has_child_other_than(const char *name);

/* Was a process that this one may inspect started with this NAME=VALUE? */
bool any_process_has_variable(const char *variable);

/* For a subreaper. */
void kill_descendants(void);

#endif
