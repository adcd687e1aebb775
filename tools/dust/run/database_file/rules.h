/* rules - what `dust run` was told about the program's databases. */
#ifndef DUST_TOOLS_DATABASE_FILE_RULES_H
#define DUST_TOOLS_DATABASE_FILE_RULES_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "vfs/paths/run_variables.h"

#define FILES_PASS (-1)
#define FILES_SPARE_SUFFIX "-restoring.partial" /* for a file on its way. No database can have such a name */

#define NO_JOURNAL_BESIDE                                                                                              \
    "cannot create %s, because a replicated database takes no journal or WAL from elsewhere. Open the backup once "    \
    "with "                                                                                                            \
    "SQLite, which merges the two files, and put back only the database"

#define STORE_IS_DUSTS "cannot change %s, because dust keeps the files of --files in it. Change those files instead"

struct file_rules {
    const char *patterns;    /* DUST_DB; may be NULL */
    const char *member;      /* the real path of the planned member's first database; may be NULL */
    const char *locked_path; /* changes to its member need `token`; may be NULL */
    uint64_t token;
    pid_t run;      /* see RUN_VARIABLE */
    pid_t caller;   /* the process whose call this is, or 0 */
    bool is_helper; /* this process was started for the one call (helper.h) */
};

#endif
