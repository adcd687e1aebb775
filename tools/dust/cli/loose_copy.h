/* loose_copy - a copy of a member's directory that lacks the member, as `cp DIR/?* NEW` or SQLite's backup API makes it. Its
 * databases have the header marker, so plain SQLite only reads them. Without a log, they are all that there is to recover.
 *
 * Invariants
 *   - Only the marker changes. What is left of dust's own files is set aside.
 *   - A database whose member exists is left alone.
 *
 * Failure case: a database is unsound, or the command is interrupted. The marker goes last, so the same command goes on from there. */
#ifndef DUST_TOOLS_DUST_LOOSE_COPY_H
#define DUST_TOOLS_DUST_LOOSE_COPY_H

#include <stdbool.h>

bool loose_copy_is(const char *dir);

/* Prints the remedy, and returns `code`. */
int loose_copy_complain(int code, const char *dir);

/* Makes its databases plain. With `force`, unsound ones too. Returns an exit code. */
int loose_copy_recover(const char *dir, bool force);

#endif
