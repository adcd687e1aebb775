/* keywords - what a statement's keywords tell about it before it is prepared.
 *
 * What a client may do is enforced by its session, not here. All SQL texts end with a NUL. */
#ifndef DUST_TOOLS_HTTP_KEYWORDS_H
#define DUST_TOOLS_HTTP_KEYWORDS_H

#include <stdbool.h>
#include <stddef.h>

enum sql_kind {
    SQL_READ,      /* and whatever is not recognized */
    SQL_ROWS,      /* INSERT, UPDATE or DELETE */
    SQL_SCHEMA,    /* any other write that can be part of a transaction */
    SQL_ALONE,     /* it fails or does nothing in a transaction: VACUUM, or a PRAGMA that changes a setting */
    SQL_BEGIN,     /* BEGIN */
    SQL_SAVEPOINT, /* SAVEPOINT, RELEASE or ROLLBACK TO */
    SQL_END,       /* COMMIT or ROLLBACK */
};

/* Skips white space, comments and empty statements. */
const char *sql_skip_blanks(const char *sql);

/* What follows the next semicolon and the blanks after it. It takes the body of a trigger for several statements. */
const char *sql_next_statement(const char *sql);

/* The kind of the first statement. */
enum sql_kind sql_kind(const char *sql);

/* Does the first statement begin with these words? Each may be several, with spaces between them, of which any will do. */
#define SQL_BEGINS_WITH(sql, ...) sql_begins_with(sql, (const char *const[]){__VA_ARGS__, NULL})
bool sql_begins_with(const char *sql, const char *const *words);

/* Are all its statements of this kind, which is SQL_READ or SQL_ROWS? */
bool sql_is_all(const char *sql, enum sql_kind kind);

/* Is it a single INSERT with one row of VALUES? */
bool sql_inserts_one_row(const char *sql);

/* The next word before a parenthesis in this statement, without its quotes, or NULL. Every call of a function is among
 * them. *sql moves past it. */
const char *sql_next_call(const char **sql, size_t *size);

struct sql_pragma {
    const char *name; /* without a schema or quotes */
    size_t name_size;
    bool is_true; /* the argument, if it is read as a boolean */
};

/* Does it begin with a PRAGMA that has an argument? Then *out describes it. */
bool sql_pragma_with_argument(const char *sql, struct sql_pragma *out);

/* Does it begin with a PRAGMA that rqlite refuses? */
bool sql_is_disallowed_pragma(const char *sql);

#endif
