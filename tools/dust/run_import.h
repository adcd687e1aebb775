/* run_import - brings the files that DUST_DB matches into the member that they share (tools/run/shared_member.h), so that
 * the program finds each of them replicated. The member must be running. One thread at a time. */
#ifndef DUST_TOOLS_DUST_RUN_IMPORT_H
#define DUST_TOOLS_DUST_RUN_IMPORT_H

#include "tools/dust/command.h"

/* Before the member is opened: finds the recovered databases that it begins with (recovered.h). Returns an exit code. */
int run_import_prepare(const struct request *r);

/* Does DUST_DB match a SQLite file that the shared member does not have yet? It needs no running member. */
bool run_import_is_due(void);

/* Imports those files. Returns false if it has to be tried again, as when the cluster has no leader. */
bool run_import(void);

/* For a member that has just joined: waits until the databases of the others have arrived, so that the program does not
 * create empty ones in their place. */
void run_import_await_others(void);

#endif
