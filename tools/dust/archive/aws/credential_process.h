/* credential_process - runs the command that an AWS profile names, and collects what it prints. */
#ifndef DUST_TOOLS_ARCHIVE_CREDENTIAL_PROCESS_H
#define DUST_TOOLS_ARCHIVE_CREDENTIAL_PROCESS_H

#include <stdatomic.h>

#include "tools/dust/archive/util/buffer.h"

/* `what` begins each error. `cancelled` may be NULL. DUST_MISUSE: the command cannot be run, or prints too much.
 * DUST_AGAIN: it has failed or taken too long. DUST_INTERRUPTED. */
int credential_process_run(
    const char *command, const char *what, const atomic_bool *cancelled, struct buffer *output, struct err *e);

#endif
