/* pipes - lets `dust backup` and `dust restore` write one database to a stream, and `dust restore` read one from it.
 *
 * The subcommand works on a private temporary file (unfinished.h), whose path replaces the argument.
 *
 * Invariants
 *   - Nothing is sent before the copy is whole, and nothing but the copy goes to standard output.
 *   - Nothing is restored before the input has ended and has passed SQLite's integrity check.
 *
 * Failure case: the reader goes away, or its disk is full. The command fails.
 *
 * Main thread only. An int is an exit code. */
#ifndef DUST_TOOLS_DUST_PIPES_H
#define DUST_TOOLS_DUST_PIPES_H

#include "tools/dust/cli/command.h"

/* Opens the streams that the arguments name, if there are any. Call it before the paths are looked at. */
int pipes_begin(struct request *r);

bool pipes_have_input(void);
bool pipes_have_output(void);

/* Reads the whole input into its file, and checks it. */
int pipes_receive(void);

/* Sends the result, if the subcommand's `status` says that there is one, and deletes the temporary files. */
int pipes_end(int status);

/* Copies from one descriptor to the other until the end. Returns 0 or an errno, and then whether it is the reader's. */
int pipes_copy(int from, int to, bool *is_read_error);

#endif
