/* other_programs - what a member has heard of the programs on the other members. */
#ifndef DUST_TOOLS_RUN_OTHER_PROGRAMS_H
#define DUST_TOOLS_RUN_OTHER_PROGRAMS_H

#include <stdbool.h>
#include <stdint.h>

/* Asks the member at `path` about another one. False also if it does not answer within a second, or has no recent news. */
bool other_program_is_stopping(const char *path, uint64_t member);

#endif
