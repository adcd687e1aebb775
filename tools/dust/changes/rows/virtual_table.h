/* virtual_table - what the definition of a virtual table says, and which tables are its own. It needs no module to be
 * loaded, and does not trust the text. */
#ifndef DUST_TOOLS_CHANGES_ROWS_VIRTUAL_TABLE_H
#define DUST_TOOLS_CHANGES_ROWS_VIRTUAL_TABLE_H

#include "vfs/util/sql_scan.h"

enum fts_content {
    CONTENT_NONE,       /* it is no full-text table, or one that keeps no text */
    CONTENT_OWN,        /* in its table NAME_content */
    CONTENT_COMPRESSED, /* likewise, through a function of the application */
    CONTENT_EXTERNAL,   /* in a table or view of the user's */
};

/* The tokens point into the statement, and have their quotes. */
struct virtual_table {
    struct token module;
    enum fts_content content;
    struct token content_table; /* of CONTENT_EXTERNAL */
};

struct virtual_table virtual_table_parse(const char *sql);

/* What an ordinary table is to a virtual table. */
enum table_role {
    ROLE_NONE,    /* nothing: the user or another virtual table has made it */
    ROLE_UNKNOWN, /* it may be its own, but the module is not one of SQLite's, so only the module can tell */
    ROLE_CONTENT, /* its own, with the text of a full-text table, which is the user's data */
    ROLE_INDEX,   /* its own, with anything else */
};

/* Each is given by its name and its statement in sqlite_schema. */
enum table_role virtual_table_role(
    const char *virtual_name, const char *virtual_sql, const char *name, const char *sql);

/* What the schema says of a table of ROLE_UNKNOWN. */
enum storage_verdict {
    STORAGE_NO, /* the module makes no such table */
    STORAGE_POSSIBLE,
    STORAGE_CERTAIN,
};

/* `suffix` is what follows the virtual table's name and an underscore in the table's name. */
enum storage_verdict virtual_table_storage(const char *virtual_sql, const char *suffix, const char *sql);

#endif
