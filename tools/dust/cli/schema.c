#include "tools/dust/cli/schema.h"

#include "tools/dust/common/any_schema.h"
#include "tools/dust/common/complain.h"

void schema_warn_of_errors(sqlite3 *db, const char *path)
{
    if (sqlite3_exec(db, "PRAGMA writable_schema = RESET; SELECT 1 FROM sqlite_master LIMIT 0", NULL, NULL, NULL) !=
            SQLITE_OK &&
        schema_is_unknown_to(sqlite3_errmsg(db))) {
        log_notice("%s: dust replicates it, but its own SQL cannot use this database: %s. " OWN_SQLITE_ADVICE, path,
            sqlite3_errmsg(db), sqlite3_libversion());
    }
    schema_ignore_errors(db);
}
