/* script - goes through the statements of one SQL string, and binds their parameters.
 *
 * A named value binds :name, @name and $name in every statement. The other parameters use up the positional values in
 * order. In a strict item, a positional value binds the parameter of its own number, and none may be left over.
 * A script can be copied, to come back to its place later. */
#ifndef DUST_TOOLS_HTTP_SCRIPT_H
#define DUST_TOOLS_HTTP_SCRIPT_H

#include "tools/dust/http/sql/body.h"
#include "tools/dust/http/sql/session.h"

/* Makes the connection notice a change of the schema. */
#define SQL_LOAD_SCHEMA "SELECT 1 FROM main.sqlite_master LIMIT 0"

struct script {
    const struct item *item;
    const char *sql;   /* the next statement, or "" */
    size_t next_value; /* the positional values before this index are used up */
};

struct script script_start(const struct item *item);

/* Does it have no more statements? */
bool script_done(const struct script *s);

/* Decides whether the error is a constraint's conflict. After these errors SQLite has undone what the statement's ON
 * CONFLICT clause asks for. After others, it may not have undone anything. */
static inline bool is_conflict(int rc)
{
    return (rc & 0xff) == SQLITE_CONSTRAINT && rc != SQLITE_CONSTRAINT_DATATYPE;
}

/* Prepares the next statement without binding it, and moves past it. Otherwise it is like script_next. */
int script_prepare(struct script *s, struct session *session, sqlite3_stmt **stmt, char error[HTTP_ERROR_MAX]);

/* Prepares and binds the next statement, and moves past it. On failure it returns SQLite's extended code, with the text
 * in `error`. The statement must be finalized, or given to session_keep, before the item is freed. */
int script_next(struct script *s, struct session *session, sqlite3_stmt **stmt, char error[HTTP_ERROR_MAX]);

#endif
