/* completion - the scripts that complete dust's command line in bash, zsh and fish.
 *
 * They are generated from the tables of subcommands and flags, and never run dust. `dust completion` prints them, and the build
 * installs the same texts through flag_documents.c. Main thread only. */
#ifndef DUST_TOOLS_DUST_COMPLETION_H
#define DUST_TOOLS_DUST_COMPLETION_H

#include <stdbool.h>

/* Prints the shell's script to stdout. Returns false if there is none for that shell. */
bool completion_print(const char *shell);

#endif
