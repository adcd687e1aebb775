/* child - runs another command to its end, such as systemctl or dust itself.
 *
 * The child dies with this process, so a `dust setup` that is run again finds nothing at work. Main thread only. */
#ifndef DUST_TOOLS_SETUP_CHILD_H
#define DUST_TOOLS_SETUP_CHILD_H

#include <stdbool.h>
#include <sys/types.h>

#define WORDS(...) ((const char *const[]){__VA_ARGS__, NULL})

/* Returns whether it has succeeded. Its errors go to stderr. *output gets the rest, unless that is NULL, and lasts until the
 * command ends. The child gets no variable that would override the file of flags. */
bool child_run(uid_t user, const char *const *words, const char **output);

/* The same with one more variable, as NAME=VALUE. Unlike an argument, other users cannot see it. */
bool child_run_with(uid_t user, const char *variable, const char *const *words, const char **output);

/* The path of this program. */
const char *own_program(void);

#endif
