/* dropped_files - deletes the copies of deleted databases (tools/common/dropped_copies.h) a day after they were dropped. That of a
 * member's first database stays. One thread. */
#ifndef DUST_TOOLS_RUN_DROPPED_FILES_H
#define DUST_TOOLS_RUN_DROPPED_FILES_H

#include <time.h>

/* It may be called every few seconds, always for the same directory. It looks at the first call, and then every ten minutes. */
void dropped_files_expire(const char *directory);

/* Looks at once, as if this were the time of day. */
void dropped_files_expire_at(const char *directory, time_t now);

#endif
