/* former_file - the file of a dropped or renamed database stays at its old path for a moment. An open must not import it as a
 * new database. For SQL threads. */
#ifndef DUST_RAFT_DATABASES_FORMER_FILE_H
#define DUST_RAFT_DATABASES_FORMER_FILE_H

#include <stdint.h>

#include "vfs/util/err.h"

struct node;

/* Waits until no such file is at `path`. DUST_BUSY: it still is. */
int former_file_await(struct node *n, const char *path, uint32_t timeout_ms, struct err *e);

#endif
