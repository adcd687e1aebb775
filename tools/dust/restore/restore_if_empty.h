/* restore_if_empty - `--restore-if-empty` for `dust serve` and `dust run`. See restore_if_empty.c. One thread at a time. */
#ifndef DUST_TOOLS_RESTORE_IF_EMPTY_H
#define DUST_TOOLS_RESTORE_IF_EMPTY_H

#include "tools/dust/archive/core/module.h"
#include "tools/dust/cli/command.h"

/* Call it before the database is opened. The arguments must stay valid. Returns an exit code. */
int restore_if_empty_arrange(
    const struct request *r, const char *path, const struct archive_module *m, const struct archiver_options *o);

/* The member is open, so other programs may open it too. */
void restore_if_empty_done(void);

/* Says why a member cannot run beside this archive, and what to do. Returns DUST_EXISTS. */
int restore_if_empty_refusal(const char *url, struct err *e);

#endif
