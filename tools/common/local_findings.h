/* local_findings - files on this machine that are not replicated, or not kept. Any thread. */
#ifndef DUST_TOOLS_COMMON_LOCAL_FINDINGS_H
#define DUST_TOOLS_COMMON_LOCAL_FINDINGS_H

#include "tools/common/finding_list.h"

/* It reads the summary in the data directory of `first`, and looks at the directories (local_files.h) and at the
 * member's file system. `has_data`: the member has a database that is not empty. */
void findings_of_local_files(const char *path, const char *first, bool has_data, struct findings *out);

#endif
