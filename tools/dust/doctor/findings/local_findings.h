/* local_findings - files on this machine that are not replicated, or not kept. Any thread. */
#ifndef DUST_TOOLS_DOCTOR_LOCAL_FINDINGS_H
#define DUST_TOOLS_DOCTOR_LOCAL_FINDINGS_H

#include "tools/dust/doctor/findings/finding_list.h"

struct local_member {
    const char *first;                                        /* its first database */
    bool has_data;                                            /* it has a database that is not empty */
    bool (*is_excluded)(const char *first, const char *path); /* by --files-exclude */
};

/* It reads the summary in the data directory of `first`, and looks at the directories (local_files.h) and at the
 * member's file system. */
void findings_of_local_files(const char *path, const struct local_member *m, struct findings *out);

#define OUTSIDER_PROBLEM "%s opened %s outside dust"
#define OUTSIDER_UNKNOWN "a program"
#define OUTSIDER_REMEDY                                                                                                \
    "Its writes fail or are undone, and its copies are read-only and may lack commits. Run it like this, with "        \
    "--as-root if it has to stay root:"
#define OUTSIDER_COMMAND "dust exec %s -- COMMAND"

#endif
