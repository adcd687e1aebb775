/* ready - asks a member's host process whether the member can serve.
 *
 * It only connects to the socket in the data directory. It opens no file and takes no lock, so it cannot start the
 * member, take it over or delay a checkpoint. No state; any thread. */
#ifndef DUST_TOOLS_READY_H
#define DUST_TOOLS_READY_H

#include <stdbool.h>

#include "ext/util/rows.h"

#define READY_TEXT_MAX 1024

/* Is the member of this database running and caught up, and does it have a leader? If not, `why` says what is missing.
 * Returns within `timeout_ms`. */
bool ready_probe(const char *path, int timeout_ms, char why[READY_TEXT_MAX]);

/* Reads one of dust's tables, within a second. out->columns must be set, and the caller frees the rows. */
bool ready_fetch(const char *path, const char *table, struct rows *out);

/* The member's host process; 0 if none answers. */
int64_t ready_host_pid(const char *path);

/* Has the member learned that it was removed from its cluster? */
bool ready_was_removed(const char *path);

/* The value of this name among the rows of dust_status; a NULL cell if there is none. */
const struct cell *status_value(const struct rows *status, const char *name);

struct request;

/* `dust ready`. Returns an exit code. */
int run_ready(struct request *r);

#endif
