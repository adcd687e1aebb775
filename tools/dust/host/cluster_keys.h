/* cluster_keys - gives a running member the keys in its key file, after SIGHUP.
 *
 * It replaces app.db-dust/key. The host process, which may be another one, notices that within a second
 * (raft/health/key_reload.c).
 *
 * Invariant: the stored keys change only by one round of a rotation (docs/security.md). So a file that was cut off at
 * the end of a line, or a round that was skipped, cannot cut the member off.
 *
 * Failure cases
 *   - The file is unreadable, malformed or no such round: the stored keys stay, and the log says why.
 *   - Several processes of one member get the signal: a lock on the stored file lets them go one at a time. */
#ifndef DUST_TOOLS_DUST_CLUSTER_KEYS_H
#define DUST_TOOLS_DUST_CLUSTER_KEYS_H

#include "raft/identity/key.h"

/* `path` is the database. It does nothing if `keyfile` is NULL or blank. */
void cluster_keys_reload(const char *path, const char *keyfile, void (*log)(const char *line));

/* As keys_read, but it refuses a pipe, which can be read only once. */
int keys_read_again(const char *keyfile, struct keys *out, struct err *e);

#endif
