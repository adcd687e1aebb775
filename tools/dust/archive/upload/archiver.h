/* archiver - the functions of module.h that write an archive. */
#ifndef DUST_TOOLS_ARCHIVE_ARCHIVER_H
#define DUST_TOOLS_ARCHIVE_ARCHIVER_H

#include "tools/dust/archive/core/module.h"

int archiver_start(const struct archiver_options *options, struct archiver **out, struct err *e);
bool archiver_is_refused(struct archiver *a);
bool archiver_is_foreign(struct archiver *a);
int archiver_finish(struct archiver *a, bool is_thorough);
void archiver_stop(struct archiver *a);

#endif
