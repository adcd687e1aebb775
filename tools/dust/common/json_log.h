/* json_log - the lines of complain.h as JSON objects, for --log-format json. */
#ifndef DUST_TOOLS_COMMON_JSON_LOG_H
#define DUST_TOOLS_COMMON_JSON_LOG_H

#include <stdbool.h>

#include "tools/dust/common/complain.h"

/* Call this before any other thread exists. */
void json_log_turn_on(void);
bool json_log_is_on(void);

/* Prints one object on stderr, after `prefix`. Any thread. */
void json_log_print(const char *prefix, enum log_level level, const char *text);

#endif
