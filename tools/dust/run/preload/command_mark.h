/* command_mark - tells a preloaded library that it is in the command `dust`, under any name. Only that exports the symbol. */
#ifndef DUST_TOOLS_PRELOAD_COMMAND_MARK_H
#define DUST_TOOLS_PRELOAD_COMMAND_MARK_H

#include <stdbool.h>
#include <stddef.h>

extern const char dust_command_mark __attribute__((weak, visibility("default")));

static inline bool is_in_command(void)
{
    return &dust_command_mark != NULL;
}

#endif
