/* files - runs the decoder on two database files that nobody is writing to. */
#ifndef DUST_TOOLS_CHANGES_ROWS_FILES_H
#define DUST_TOOLS_CHANGES_ROWS_FILES_H

#include "tools/dust/changes/rows/change.h"

/* They set the fields of struct tracked_db. */
enum compare_flag { COMPARE_SHOWS_INTERNAL = 1, COMPARE_BY_DECLARED_KEY = 2, COMPARE_SHOWS_RENUMBERED = 4 };

/* As decoder_compare. `before` may be NULL for an empty database. Memory grows by 4 bytes for each page. */
int compare_files(const char *before, const char *after, unsigned flags, const char *temp_dir,
    const struct change_sink *sink, struct err *e);

#endif
