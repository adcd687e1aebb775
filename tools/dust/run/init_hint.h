/* init_hint - tells the user what to do when the program is an init that refuses to run unless it is process 1. */
#ifndef DUST_TOOLS_RUN_INIT_HINT_H
#define DUST_TOOLS_RUN_INIT_HINT_H

/* The program at `path` has ended by itself, with this status of wait(). Prints the hint if it fits, but only once. */
void init_hint_print(const char *path, int status);

#endif
