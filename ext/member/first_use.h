/* first_use - when a member's file is a placeholder (vfs/paths/placeholder.h), and which open gives it its real name.
 *
 * Only `dust run` creates one, for a first database that is missing. Then an open goes as follows:
 *
 *   Who opens   The cluster has data   It has none, and there is CREATE or a file at app.db   Otherwise
 *   a program   use                    use                                                    fails as on a missing file
 *   dust        use, if possible       stays a placeholder                                    stays a placeholder
 *
 * A checkpoint with data is a use too (vfs/db/writing.h), and so are an open through the view, a leave and a refetch. Any
 * thread. */
#ifndef DUST_EXT_MEMBER_FIRST_USE_H
#define DUST_EXT_MEMBER_FIRST_USE_H

#include "vfs/db/database.h"

struct dfile;

/* Is a member that is started or joined at this path to begin with a placeholder? */
bool first_use_is_deferred(const char *path);

/* host.use in vfs/file/lib.h. A first database that the program has deleted (DATA_DELETED) is missing in the same way. */
int first_use_at_open(struct dfile *f, int flags, struct err *e);

/* With the host lock, before the member starts. Version 0.3.0 left a file without data at app.db, and marked it with
 * DATA_UNUSED. `dust run` makes that a placeholder. */
int first_use_migrate(struct database *db, struct err *e);

#endif
