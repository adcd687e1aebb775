/* own_stack - makes the command independent of `ulimit -s`, without changing the limit that its children inherit. */
#ifndef DUST_TOOLS_DUST_OWN_STACK_H
#define DUST_TOOLS_DUST_OWN_STACK_H

/* Calls `run` on the main thread, with a stack of the usual size, and exits with its result. Every thread that starts later
 * gets such a stack too, including those of libraries. */
_Noreturn void own_stack_run(int (*run)(int argc, char **argv), int argc, char **argv);

#endif
