/* recorded - what the SQL text in a transaction's first chunk says about the transaction. Pure functions. */
#ifndef DUST_TOOLS_ARCHIVE_RECORDED_H
#define DUST_TOOLS_ARCHIVE_RECORDED_H

#include "tools/dust/archive/format/point.h"

/* For the messages about transactions without SQL. */
#define WHY_NO_SQL                                                                                                     \
    "SQL is not recorded for a program with its own SQLite (--builtin-sqlite), under the static command, or with "     \
    "--statements off"
#define WITHOUT_SQL "`dust history --table NAME` finds transactions without it, and --index or --at chooses one"

/* How many HTTP requests share the transaction, or 0 unless they are several. */
unsigned recorded_requests(const struct entry *first);

/* Is it the first chunk of a transaction whose statements were not recorded at all? Or only in part? */
bool recorded_nothing(const struct step *step);
bool recorded_in_part(const struct step *step);

/* Is it about the store of `dust run --files`? That is listed and searched only if it is named. */
bool recorded_for_files(const struct step *step);

#endif
