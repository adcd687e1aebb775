/* readers - the functions of module.h that read an archive. */
#ifndef DUST_TOOLS_ARCHIVE_READERS_H
#define DUST_TOOLS_ARCHIVE_READERS_H

#include "tools/dust/archive/core/module.h"

int summary_read(const struct reader *r, const struct vid *cluster, struct summary *out, struct err *e);
int summary_find_end(const struct reader *r, const struct vid *cluster, struct archive_end *out, struct err *e);

int restore_find(const struct restore_request *r, bool is_exact, struct found_transaction *out, struct err *e);
int restore_survey(const struct restore_request *r, enum wanted since, uint64_t value, struct span *out, struct err *e);
int restore_run(const struct restore_request *r, struct restored *out, struct err *e);
void restore_abandon(void);

/* Where a restore of this request would end. */
int restore_locate(const struct restore_request *r, struct archive_end *out, struct err *e);

int history_run(const struct history_request *r, struct err *e);

int verify_run(const struct reader *r, progress_fn progress, struct err *e);

#endif
