/* saved_files - where a backup, a restore and a recovery put the files of `dust run --files`.
 *
 * A directory of databases has the saved stores (tools/dust/run/files/export.h) and their files where the member had them. A single database
 * has both in its *companion*, a directory beside it. A new cluster begins with the stores, from either place. */
#ifndef DUST_TOOLS_DUST_SAVED_FILES_H
#define DUST_TOOLS_DUST_SAVED_FILES_H

#include "tools/dust/restore/restored.h"

/* Visits the stores in a directory, until a result is not 0. Returns that. */
int saved_files_visit_stores(const char *dir, unsigned depth, int (*visit)(const char *store, void *ctx), void *ctx);

/* These return exit codes. */

/* Writes out the files of all stores below a new directory. */
int saved_files_export(const char *dir);

/* Before a new cluster begins with this database: moves the stores out of its companion. */
int saved_files_take_stores(const char *first);

#endif
