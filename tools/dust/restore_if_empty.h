/* restore_if_empty - `dust serve --restore-if-empty`. See restore_if_empty.c. */
#ifndef DUST_TOOLS_RESTORE_IF_EMPTY_H
#define DUST_TOOLS_RESTORE_IF_EMPTY_H

#include "tools/archive/module.h"
#include "tools/dust/command.h"

/* Call it before the member is opened. The module and the options must stay valid. */
void restore_if_empty_arrange(
    const struct request *r, const struct archive_module *m, const struct archiver_options *o);

/* The member at this absolute path is open. */
void restore_if_empty_done(const char *path);

#endif
