/* table_history - `dust history --table`: counts what each transaction has done to the chosen tables. */
#ifndef DUST_TOOLS_BACKUP_TABLE_HISTORY_H
#define DUST_TOOLS_BACKUP_TABLE_HISTORY_H

#include "tools/dust/archive/core/module.h"
#include "tools/dust/cli/command.h"

/* `plain` is the request as it would be without the table. Returns an exit code. */
int table_history_run(const struct request *r, const struct history_request *plain);

#endif
