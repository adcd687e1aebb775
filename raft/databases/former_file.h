/* former_file - the file of a database that has lost its name. It lies there for a moment longer, and must not be taken for
 * one that is to be imported. SQL threads. */
#ifndef DUST_RAFT_DATABASES_FORMER_FILE_H
#define DUST_RAFT_DATABASES_FORMER_FILE_H

#include <stdint.h>

#include "vfs/util/err.h"

struct node;

/* Waits until no such file is at `path`. DUST_BUSY: it still is. */
int former_file_await(struct node *n, const char *path, uint32_t timeout_ms, struct err *e);

#endif
