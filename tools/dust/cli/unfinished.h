/* unfinished - the results that the command is still making, in private directories (vfs/paths/partial.h).
 *
 * A subcommand works on the path that it gets here, as if that were its destination. Messages show the destination instead.
 *
 * Invariant: a result is either published or deleted, and never both. A signal's clean-up keeps the mutex for that.
 *
 * Failure case: the process is killed. The next command with that destination, or with a pipe, deletes what is left.
 *
 * Main thread only, unless said. An int is an exit code. */
#ifndef DUST_TOOLS_DUST_UNFINISHED_H
#define DUST_TOOLS_DUST_UNFINISHED_H

/* Replaces the destination by the path to work on. One that is taken stays, for the subcommand to refuse. */
int unfinished_begin(char **dest);

/* The destination that this path stands for, or else the path. */
const char *unfinished_destination(const char *path);

/* Gives the result its name, if there is one, and deletes the rest. The result takes its companion along (saved_files.h).
 * `status` is the subcommand's exit code, and is returned unless this fails. */
int unfinished_publish(int status);

/* Deletes the result instead. */
void unfinished_discard(void);

/* Gives a path in the temporary directory, for data from or to a pipe. Other names may begin with it. */
int unfinished_begin_temporary(const char **path);
void unfinished_end_temporary(void);

/* Deletes everything, because the process is about to end. Any thread. */
void unfinished_abandon(void);

#endif
