/* duration - Go's notation for durations, which rqlite's clients send: "1.5s", "1m30s", "0". */
#ifndef DUST_TOOLS_HTTP_DURATION_H
#define DUST_TOOLS_HTTP_DURATION_H

#include <stdbool.h>
#include <stdint.h>

/* Returns false, and leaves *ns as it is, if the text is not a duration or is out of range. */
bool duration_parse(const char *text, int64_t *ns);

#endif
