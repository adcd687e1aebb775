/* one_file - `dust restore --file` and `dust history --file`.
 *
 * A restore fetches the stores of files without their packs, looks the path up, and then fetches only the packs that it needs. If the
 * path is gone at the end of the archive, the stores are followed through the log, the newest part first, to find its last version.
 *
 * Invariant: the result gets its name when it is whole, and replaces nothing.
 *
 * Failure case: after an error or a signal nothing is left. SIGKILL leaves a temporary directory, and .dust-restore-* beside the result.
 *
 * Both functions return an exit code. If the path is a database, they only set *is_database, and select it as --database would. */
#ifndef DUST_TOOLS_BACKUP_ONE_FILE_H
#define DUST_TOOLS_BACKUP_ONE_FILE_H

#include "tools/dust/archive/core/module.h"
#include "tools/dust/cli/command.h"
#include "vfs/util/file_rights.h"

/* `rights` gets those that the archive has for a database, or else the mode 0. */
int one_file_restore(const struct request *r, bool *is_database, struct file_rights *rights);

/* `plain` is the request for the same range without --file. */
int one_file_history(const struct request *r, const struct history_request *plain, bool *is_database);

#endif
