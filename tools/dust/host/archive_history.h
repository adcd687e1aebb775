/* archive_history - notices that an archive reaches back less far than it did, and than --keep says.
 *
 * How far it reached is a small file in the member's state directory, so a loss while dust is stopped is noticed too. That file
 * moves on only once the cluster has recorded the loss (tools/dust/doctor/findings/protection.h). A new member begins with what it finds. */
#ifndef DUST_TOOLS_DUST_ARCHIVE_HISTORY_H
#define DUST_TOOLS_DUST_ARCHIVE_HISTORY_H

#include "tools/dust/archive/core/module.h"

/* For archiver_options. */
bool archive_history_is_wanted(const char *member);
bool archive_history_note(const char *member, const char *url, uint64_t since_us, uint64_t keep_ms);

#endif
