/* run_proof - proves that the program which ran on this machine with a lock's token has ended, so that a new `dust run` need not
 * wait for the lease of a killed one.
 *
 * A file in the state directory names the last token. `dust run` and its launcher share a lock on the byte at that offset. The
 * launcher exits only after it has killed the program.
 *
 * Failure cases, in which there is no proof and the lease decides
 *   - The file cannot be written, or an earlier release had the token.
 *   - The launcher is stopped, or is still killing.
 *   - The launcher was killed too, and a process with the token in its environment is left, such as one of `dust exec`. */
#ifndef DUST_TOOLS_RUN_RUN_PROOF_H
#define DUST_TOOLS_RUN_RUN_PROOF_H

#include <stdbool.h>
#include <stdint.h>

/* Returns a descriptor that stands for this run until all its copies are closed, or -1. */
int run_proof_begin(const char *first, const char *lock, uint64_t token);

bool run_proof_has_ended(const char *first, const char *lock, uint64_t token);

#endif
