/* local_findings - files on this machine that are not replicated, or not kept. Any thread. */
#ifndef DUST_TOOLS_COMMON_LOCAL_FINDINGS_H
#define DUST_TOOLS_COMMON_LOCAL_FINDINGS_H

#include "tools/common/finding_list.h"

struct local_member {
    const char *first;                                        /* its first database */
    bool has_data;                                            /* it has a database that is not empty */
    bool (*is_excluded)(const char *first, const char *path); /* by --files-exclude */
};

/* It reads the summary in the data directory of `first`, and looks at the directories (local_files.h) and at the
 * member's file system. */
void findings_of_local_files(const char *path, const struct local_member *m, struct findings *out);

#endif
