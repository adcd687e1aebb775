/* archiving - the archiver of `dust serve`, `dust run` and `dust archive`. One thread at a time.
 *
 * Each function does nothing if no archive was given. Those with a result return an exit code. */
#ifndef DUST_TOOLS_ARCHIVING_H
#define DUST_TOOLS_ARCHIVING_H

#include "tools/dust/cli/command.h"

/* Checks the flags. It starts no thread and does not load the library, so the process may still fork. `r` must stay
 * valid. */
int archiving_configure(const struct request *r);

bool archiving_is_on(void);
bool archiving_restores(void); /* with --restore-if-empty */

/* Before the member is opened: refuses a target among the replicated files, and arranges for --restore-if-empty. */
int archiving_prepare(const char *path, void (*log)(const char *line));

/* Call it about once a second while the member is open. It starts the archiver if that is not running yet, and logs why
 * it cannot. The member's absolute path must stay valid. It fails if --restore-if-empty forbids the member to go on. */
int archiving_tick(const char *path);

/* Reads the archive's keys again, and goes on with the new ones if they open every target. Otherwise it logs why not. */
void archiving_reload(void);

/* Stops at once, for a member whose log is gone. */
void archiving_abandon(void);

/* How long the last upload is tried, counted from the signal to stop. A container usually gets 10 s. */
#define LAST_UPLOAD_MS 8000U

/* Uploads the last transactions, and stops. EXIT_INCOMPLETE: an archive lacks some, and no other member is going to upload
 * them. */
int archiving_stop(void);

/* The file of --archive-key, or NULL. After archiving_configure. */
const char *archiving_key_path(void);

#endif
